// Hedges slow requests.
//
// A slow commit looks like a lost request. Giving up on the attempt would restart the commit, and
// only waiting would never reach another node. So the first request stays open while copies are sent.
//
// A rejection stores nothing, so the other open request may still be applied. Its response then decides.
import { pick } from "../base/json";
import { ABORTED, Signal } from "../base/signal";
import { now } from "../base/time";
import { type ApiResponse, isFinal } from "./api-response";
import type { HttpResponse } from "./connections";
import { PAUSE_MS_MAX } from "./retries";

type Result = Pick<ApiResponse, "status" | "body">;

const UNKNOWN: Result = {
  status: 503,
  body: { code: "unknown_outcome", detail: "a copy of the rejected request may have been applied" },
};

interface HedgeOptions {
  /** The time before the first copy, and for each copy. */
  delayMs: number;
  endsAt: number;
  isRead: boolean;
}

/** Settles like `first`, unless a copy responds sooner or overrules a rejection. */
export async function hedged<T extends HttpResponse>(
  first: Promise<T>,
  { delayMs, endsAt, isRead }: HedgeOptions,
  sendCopy: (signal: Signal) => Promise<T>,
): Promise<T> {
  const settle = async (response: T, other: Promise<T | undefined>): Promise<T> => {
    if (isRead || !resultsOf(response).some(isRejection)) return response;
    // Outlasts a copy that is as slow as the original, and leaves time for a retry.
    const waitMs = 2 * Math.min(delayMs, (endsAt - now()) / 3);
    return replaceRejections(response, await within(waitMs, other));
  };
  const prompt = await within(delayMs, first);
  if (prompt) return prompt;
  for (;;) {
    const signal = new Signal();
    const copy = usable(sendCopy(signal));
    try {
      const winner = await within<{ original?: T; copied?: T }>(
        delayMs,
        first.then((original) => ({ original })),
        copy.then((copied) => ({ copied })),
      );
      if (winner?.copied && isConclusive(winner.copied)) {
        return await settle(winner.copied, usable(first));
      }
      if (!winner?.original) signal.abort(ABORTED);
      const original = await within(PAUSE_MS_MAX, first);
      if (original) return await settle(original, copy);
    } finally {
      signal.abort(ABORTED);
    }
  }
}

/** Settles like the earliest of `pending`, or with undefined after `ms`. */
function within<T>(ms: number, ...pending: Promise<T>[]): Promise<T | undefined> {
  let timer: NodeJS.Timeout | undefined;
  const late = new Promise<undefined>((resolve) => {
    timer = setTimeout(() => resolve(undefined), Math.max(0, ms));
  });
  return Promise.race([...pending, late]).finally(() => clearTimeout(timer));
}

async function usable<T extends HttpResponse>(pending: Promise<T>): Promise<T | undefined> {
  const response = await pending.catch(() => undefined);
  return response?.status === 401 || response?.status === 421 ? undefined : response;
}

/** A batch has the status 200 even if all its items failed. */
function itemsOf(response: Result | undefined): (Result | null)[] | undefined {
  const items = pick(response?.body, "responses");
  return Array.isArray(items) ? (items as (Result | null)[]) : undefined;
}

function resultsOf(response: Result): (Result | null)[] {
  return itemsOf(response) ?? [response];
}

function isConclusive(response: Result): boolean {
  return resultsOf(response).every((result) => result && isFinal(result.status, result.body));
}

/** A 400 does not count, because the copy is just as invalid. */
function isRejection(result: Result | null): boolean {
  return result !== null && result.status > 401 && isFinal(result.status, result.body);
}

function replaceRejections<T extends HttpResponse>(response: T, other: T | undefined): T {
  const items = itemsOf(response);
  if (!items) {
    const { status, body } = other ?? UNKNOWN;
    return { ...response, status, body };
  }
  const others = itemsOf(other);
  const responses = items.map((item, at) => (isRejection(item) ? (others?.[at] ?? UNKNOWN) : item));
  return { ...response, body: { responses } };
}
