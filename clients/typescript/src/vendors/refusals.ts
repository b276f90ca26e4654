// Recognizes a vendor's refusal, and finds out how long to back off.
import { pick } from "../base/json";
import { durationMs, httpDate, scaled, untilMs, untilResetMs } from "../quotas/reset-times";
import { find, RULES } from "../quotas/vendor-rules";
import type { Refusal, VendorResponse } from "./messages";

const rules = RULES.refusals;
const OVERLOADED = 529;
const DELAY_MS_DEFAULT = 1000;
const DELAY_MS_MAX = rules.delay_s_max * 1000;
const GITHUB_DELAY_MS = 60_000;

/**
 * What a refusal is about.
 *
 * - `limit`: a limit of the account
 * - `own`: only this call, its model or its tier
 * - `overload`, `unavailable`: the vendor's 529, and its 503 without a delay
 * - `permanent`: nothing that waiting cures
 * - `pause`: a user's preset asks everyone to wait
 */
export interface Verdict {
  kind: "limit" | "own" | "overload" | "unavailable" | "permanent" | "pause";
  delayMs?: number;
  /** Whether the limit is one model's, which may not be the quota's only model. */
  namesModel?: boolean;
}

export const isLong = ({ kind, delayMs = 0 }: Verdict) =>
  kind !== "pause" && delayMs > DELAY_MS_MAX;

/** One wrong header, or one model's daily limit, must not stop everyone for long. */
export const needsConfirmation = (verdict: Verdict) =>
  isLong(verdict) ||
  (verdict.namesModel && (verdict.delayMs ?? 0) > rules.model_delay_s_max * 1000);

/** Applies a preset's `refusal`. The built-in ones know more than they return. */
export async function verdictOf(
  preset: { refusal?: (response: VendorResponse) => Refusal | Promise<Refusal> },
  response: VendorResponse,
): Promise<Verdict | undefined> {
  if (preset.refusal === standardRefusal) return standardVerdict(response);
  if (preset.refusal === modelRefusal) return modelVerdict(response);
  if (preset.refusal === githubRefusal) return githubVerdict(response);
  return ofRefusal(await preset.refusal?.(response));
}

function ofRefusal(refusal: Refusal | null): Verdict | undefined {
  if (refusal === undefined || refusal === null) return undefined;
  return refusal === "permanent" ? { kind: "permanent" } : { kind: "pause", delayMs: refusal };
}

function asRefusal(verdict: Verdict | undefined): Refusal {
  if (!verdict || verdict.kind === "unavailable") return undefined;
  if (verdict.kind === "permanent" || isLong(verdict)) return "permanent";
  return verdict.delayMs ?? DELAY_MS_DEFAULT;
}

/** A 429, or a 503 that names a delay. */
export const standardRefusal = (response: VendorResponse) => asRefusal(standardVerdict(response));

/** Also an overload. A spend limit, or a request above the whole limit, is permanent. */
export const modelRefusal = (response: VendorResponse) => modelVerdict(response).then(asRefusal);

export const githubRefusal = (response: VendorResponse) => githubVerdict(response).then(asRefusal);

function standardVerdict({ status, headers }: VendorResponse): Verdict | undefined {
  if (status !== 429 && status !== 503) return undefined;
  if (status === 503 && (retryAfterMs(headers) ?? rateLimitMs(headers)) === undefined)
    return { kind: "unavailable" };
  const isOwn = Object.entries(rules.own_headers).some(([name, pattern]) =>
    new RegExp(pattern).test(headers.get(name) ?? ""),
  );
  return { kind: isOwn ? "own" : "limit", delayMs: delayMs(headers, "") };
}

async function modelVerdict(response: VendorResponse): Promise<Verdict | undefined> {
  const { status, headers } = response;
  if (status !== 429 && status !== OVERLOADED) return standardVerdict(response);
  const text = JSON.stringify((await response.json()) ?? null);
  if (status === OVERLOADED) return { kind: "overload", delayMs: delayMs(headers, text) };
  return ofError(text, delayMs(headers, text));
}

function ofError(text: string, delayMs: number | undefined): Verdict {
  if (new RegExp(rules.permanent).test(text)) return { kind: "permanent" };
  const namesModel = new RegExp(rules.model_body).test(text);
  return { kind: new RegExp(rules.own_body).test(text) ? "own" : "limit", delayMs, namesModel };
}

async function githubVerdict(response: VendorResponse): Promise<Verdict | undefined> {
  const { status, headers, url = "" } = response;
  let isLimited = true;
  if (status === 200 && /\/graphql(\?|$)/.test(url)) {
    const body = await response.json();
    // A response with data has had its effect, so it must not be sent again.
    isLimited = find(body, ["errors.*.type"]).includes("RATE_LIMITED") && !pick(body, "data");
  } else if (status === 403) {
    // Any other 403 is a missing permission.
    isLimited =
      headers.get("x-ratelimit-remaining") === "0" ||
      (retryAfterMs(headers) ?? rateLimitMs(headers)) !== undefined ||
      /rate limit/i.test(String(pick(await response.json(), "message")));
  } else if (status !== 429) {
    return standardVerdict(response);
  }
  return isLimited
    ? { kind: "limit", delayMs: delayMs(headers, "") ?? GITHUB_DELAY_MS }
    : undefined;
}

/** A refusal that arrives as an event of a successful response. */
export function streamVerdict(event: unknown): Verdict | undefined {
  const errors = find(event, ["error", "response.error"]).filter(Boolean);
  if (errors.length === 0 && pick(event, "type") !== "error") return undefined;
  const text = JSON.stringify(errors.length > 0 ? errors : event);
  const isCurable =
    new RegExp(rules.in_stream).test(text) && !new RegExp(rules.permanent).test(text);
  return isCurable ? ofError(text, delayIn(text)) : undefined;
}

function delayMs(headers: Headers, body: string): number | undefined {
  const named = retryAfterMs(headers) ?? rateLimitMs(headers) ?? delayIn(body);
  if (named !== undefined) return named;
  const delays = exhausted(headers, rules.window_headers).map(({ resetMs }) => resetMs);
  // A bucket's reset is when it is full. Waiting for one unit, or a tenth of a minute's, is enough.
  for (const { resetMs, limit } of exhausted(headers, rules.bucket_headers)) {
    delays.push(Math.max(1000, Math.min(resetMs, 60_000) / 10, limit ? resetMs / limit : 0));
  }
  return delays.length > 0 ? Math.max(...delays) : undefined;
}

export function retryAfterMs(headers: Headers): number | undefined {
  const text = headers.get("retry-after") ?? "";
  const date = untilMs(httpDate(text), headers.get("date"));
  return scaled(headers.get("retry-after-ms"), 1) ?? scaled(text, 1000) ?? date;
}

/** The longest wait among the exhausted policies of the IETF `RateLimit` field. */
function rateLimitMs(headers: Headers): number | undefined {
  const policies = (headers.get("ratelimit") ?? "").replace(/"(\\.|[^"\\])*"/g, "").split(",");
  const delays = policies
    .filter((policy) => /;\s*r=0\s*(;|$)/.test(policy))
    .flatMap((policy) => scaled(/;\s*t=(\d+)/.exec(policy)?.[1], 1000) ?? []);
  return delays.length > 0 ? Math.max(...delays) : undefined;
}

/** The time until the reset, and the size, of each limit that has nothing left. */
function exhausted(headers: Headers, names: string[]) {
  return names.flatMap((name) => {
    const get = (part: string) => headers.get(name.replace("*", part));
    const resetMs =
      get("remaining") === "0" ? untilResetMs(get("reset") ?? "", headers.get("date")) : undefined;
    return resetMs === undefined ? [] : [{ resetMs, limit: scaled(get("limit"), 1) }];
  });
}

const delayIn = (text: string) => durationMs(new RegExp(rules.delay_in_body).exec(text)?.[1] ?? "");
