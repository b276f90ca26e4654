// Hedges slow requests.
//
// A slow commit looks like a lost request. Giving up on the attempt would restart the commit, and
// only waiting would never reach another node. So the first request stays open while copies are sent.
import { pick } from "../json";
import { type Answer, isFinal } from "./answer";
import type { HttpResponse } from "./http";
import { PAUSE_MS_MAX } from "./retry";
import { ABORTED, Signal } from "./signal";

/** Settles like `first`, unless a copy gets a conclusive response before that. */
export function hedged<T extends HttpResponse>(
  first: Promise<T>,
  delayMs: number,
  sendCopy: (signal: Signal) => Promise<T>,
): Promise<T> {
  let timer: NodeJS.Timeout | undefined;
  let signal: Signal | undefined;
  let isOver = false;
  return new Promise<T>((resolve, reject) => {
    const copy = async () => {
      const response = await sendCopy((signal = new Signal())).catch(() => undefined);
      signal = undefined;
      if (response && isConclusive(response)) resolve(response);
      else if (!isOver) timer = setTimeout(() => void copy(), PAUSE_MS_MAX);
    };
    timer = setTimeout(() => void copy(), delayMs);
    first.then(resolve, reject);
  }).finally(() => {
    isOver = true;
    clearTimeout(timer);
    signal?.abort(ABORTED);
  });
}

function isConclusive({ status, body }: HttpResponse): boolean {
  if (status === 401 || !isFinal(status, body)) return false;
  // A batch has the status 200 even if all its items failed.
  const items = pick(body, "responses");
  const isDone = (item: Answer | null) => item && isFinal(item.status, item.body);
  return !Array.isArray(items) || items.every(isDone);
}
