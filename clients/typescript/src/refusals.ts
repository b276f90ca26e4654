// Recognizes a vendor's refusal, and finds out how long to back off.
import { pick } from "./json";
import type { Refusal, VendorResponse } from "./messages";
import { find, RULES } from "./vendors";

const rules = RULES.refusals;
export const OVERLOADED = 529;
const DELAY_MS_DEFAULT = 1000;
const DELAY_MS_MAX = rules.delay_s_max * 1000;
const GITHUB_DELAY_MS = 60_000;
const UNITS_MS: Record<string, number> = { ms: 1, s: 1000, m: 60_000, h: 3_600_000 };

/** A 429, or a 503 that names a delay. */
export function standardRefusal(response: VendorResponse): Refusal {
  const { status, headers } = response;
  if (status !== 429 && (status !== 503 || retryAfterMs(headers) === undefined)) return undefined;
  return backoff(delayMs(headers, ""), DELAY_MS_DEFAULT);
}

/** Also an overload. A spend limit, or a request above the whole limit, is permanent. */
export async function modelRefusal(response: VendorResponse): Promise<Refusal> {
  const { status, headers } = response;
  if (status !== 429 && status !== OVERLOADED) return standardRefusal(response);
  const text = JSON.stringify((await response.json()) ?? null);
  if (status === 429 && new RegExp(rules.permanent).test(text)) return "permanent";
  return backoff(delayMs(headers, text), DELAY_MS_DEFAULT);
}

export async function githubRefusal(response: VendorResponse): Promise<Refusal> {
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
    return standardRefusal(response);
  }
  return isLimited ? backoff(delayMs(headers, ""), GITHUB_DELAY_MS) : undefined;
}

/** The backoff for a refusal that arrives as an event of a successful response. */
export function streamDelayMs(event: unknown): number | undefined {
  const errors = find(event, ["error", "response.error"]).filter(Boolean);
  if (errors.length === 0 && pick(event, "type") !== "error") return undefined;
  const text = JSON.stringify(errors.length > 0 ? errors : event);
  const isCurable =
    new RegExp(rules.in_stream).test(text) && !new RegExp(rules.permanent).test(text);
  const delay = delayIn(text) || DELAY_MS_DEFAULT;
  return isCurable && delay <= DELAY_MS_MAX ? delay : undefined;
}

/** One request, or one wrong header, must not stop everyone for a day. */
function backoff(delay: number | undefined, fallback: number): Refusal {
  return (delay ?? fallback) <= DELAY_MS_MAX ? (delay ?? fallback) : "permanent";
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

function retryAfterMs(headers: Headers): number | undefined {
  const text = headers.get("retry-after") ?? "";
  // `Date.parse` alone would accept text such as "-1".
  const date = /^[A-Z][a-z]+,.* GMT$/.test(text) ? untilMs(Date.parse(text)) : undefined;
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
    const resetMs = get("remaining") === "0" ? untilResetMs(get("reset") ?? "") : undefined;
    return resetMs === undefined ? [] : [{ resetMs, limit: scaled(get("limit"), 1) }];
  });
}

/** Reads seconds, a duration, a Unix time in seconds or milliseconds, or an RFC 3339 time. */
export function untilResetMs(text: string): number | undefined {
  const number = scaled(text, 1);
  if (number === undefined) {
    return /^\d{4}-/.test(text) ? untilMs(Date.parse(text)) : durationMs(text);
  }
  return number < 1e9 ? number * 1000 : untilMs(number < 1e12 ? number * 1000 : number);
}

const untilMs = (time: number) => (Number.isNaN(time) ? undefined : Math.max(0, time - Date.now()));

const delayIn = (text: string) => durationMs(new RegExp(rules.delay_in_body).exec(text)?.[1] ?? "");

function durationMs(text: string): number | undefined {
  if (!/^(\d+(\.\d+)?(ms|h|m|s))+$/.test(text)) return undefined;
  const parts = [...text.matchAll(/([\d.]+)(ms|h|m|s)/g)];
  return parts.reduce((sum, [, number, unit]) => sum + Number(number) * UNITS_MS[unit!]!, 0);
}

/** Parses a decimal number that is not negative, and multiplies it. */
function scaled(text: string | null | undefined, factor: number): number | undefined {
  return text && /^\d{1,15}(\.\d+)?$/.test(text) ? Number(text) * factor : undefined;
}
