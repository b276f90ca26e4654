// Reads a vendor's rate limit headers, for quotas with `followVendor`.
import { COST_MAX } from "../base/costs";
import type { Reading } from "../base/thread-messages";
import { untilResetMs } from "./reset-times";
import { RULES } from "./vendor-rules";

// The cluster would reject a whole completion that exceeds these.
const READINGS_MAX = 8;
const WINDOW_S_MAX = 7 * 86_400;

/** The cluster then infers the window from the resets. */
const WINDOW_UNKNOWN = 0;

const { windows } = RULES;
const QUOTED = /"(?:[^"\\]|\\.)*"/.source;

/** The headers of `fetch`, or those of a library such as node:http. */
export type ResponseHeaders = Headers | Readonly<Record<string, unknown>>;

type Texts = Map<string, string>;

interface Fields {
  family?: string;
  unit: string;
  limit?: string;
  remaining?: string;
  reset?: string;
  window?: string;
}

/** The tightest limit of each unit and window. Malformed values are dropped. */
export function readLimits(source: ResponseHeaders, { isGithub = false } = {}): Reading[] {
  const entries = Symbol.iterator in source ? [...source] : Object.entries(source);
  const headers = new Map(
    entries.map(([name, value]) => [name.toLowerCase(), String(value).trim()]),
  );
  if (isGithub && !headers.has("x-ratelimit-resource")) headers.set("x-ratelimit-resource", "core");
  const policies = policiesOf(headers);
  const tightest = new Map<string, Reading>();
  for (const fields of [...familiesOf(headers, policies), ...policies]) {
    const reading = parse(fields, headers);
    if (!reading) continue;
    const key = `${reading.unit}/${reading.per_seconds}`;
    const other = tightest.get(key);
    if (!other || room(reading) < room(other)) tightest.set(key, reading);
  }
  return [...tightest.values()].slice(0, READINGS_MAX);
}

const room = ({ remaining, limit }: Reading) => remaining ?? limit;

/** The limits that have a header for each field. */
function familiesOf(headers: Texts, policies: Fields[]): Fields[] {
  return Object.entries(RULES.readings).flatMap(([name, unit]) => {
    const get = (part: string) => headers.get(name.replace("*", part));
    const limit = get("limit");
    if (!limit) return [];
    const { window } =
      policies.filter((policy) => policy.unit === unit && policy.limit === limit).at(-1) ?? {};
    const state = { remaining: get("remaining"), reset: get("reset") };
    return { family: name, unit, limit, window: window || statedWindow(headers, name), ...state };
  });
}

function statedWindow(headers: Texts, family: string): string | undefined {
  const stated = windows.parts.map((part) => headers.get(family.replace("*", part)));
  const ofGithub = windows.github_resources[headers.get("x-ratelimit-resource") ?? ""];
  return [...stated, windows.by_family[family], ofGithub]
    .map(String)
    .find((it) => /^\d+$/.test(it));
}

/** OpenAI and Anthropic refill in a minute. Others use their headers, but the resets do not fit. */
function isMinuteBucket(fields: Fields, limit: number, remaining?: number, resetMs?: number) {
  if (!RULES.refusals.bucket_headers.includes(fields.family ?? "")) return false;
  if (remaining === undefined || resetMs === undefined) return true;
  const refillMs = (windows.bucket_s * 1000 * Math.max(0, limit - remaining)) / limit;
  // A timestamp has whole seconds.
  const roundingMs = fields.reset?.includes(":") ? 1000 : 10;
  return Math.abs(resetMs - refillMs) <= refillMs * windows.bucket_tolerance + roundingMs;
}

/** Joins the IETF fields `RateLimit-Policy` and `RateLimit` by the policy's name. */
function policiesOf(headers: Texts): Fields[] {
  const states = new Map(itemsOf(headers.get("ratelimit")));
  return itemsOf(headers.get("ratelimit-policy"))
    .filter(([, policy]) => (policy.get("qu") ?? "requests").replaceAll('"', "") === "requests")
    .map(([name, policy]) => ({
      unit: "requests",
      // Early drafts have the limit in place of a name.
      limit: policy.get("q") ?? name,
      remaining: states.get(name)?.get("r"),
      reset: states.get(name)?.get("t"),
      window: policy.get("w"),
    }));
}

/** The name and parameters of each item of a structured list. */
function itemsOf(field = ""): [string, Texts][] {
  return split(field, ",").map((item) => {
    const [name = "", ...parameters] = split(item, ";");
    const pairs = parameters.map((text) => text.split("="));
    return [name, new Map(pairs.map(([key = "", ...value]) => [key, value.join("=")]))];
  });
}

function split(text: string, separator: string): string[] {
  const parts = text.match(new RegExp(`(?:${QUOTED}|[^"${separator}])+`, "g")) ?? [];
  return parts.map((part) => part.trim());
}

function parse(fields: Fields, headers: Texts): Reading | undefined {
  const [limit, window] = [integer(fields.limit, COST_MAX), integer(fields.window, WINDOW_S_MAX)];
  if (!limit || (fields.window && !window)) return undefined;
  const remaining = integer(fields.remaining, Infinity);
  const resetMs = untilResetMs(fields.reset ?? "", headers.get("date"));
  const hasReset = resetMs !== undefined && resetMs <= WINDOW_S_MAX * 1000;
  const seconds =
    window ??
    (isMinuteBucket(fields, limit, remaining, resetMs) ? windows.bucket_s : WINDOW_UNKNOWN);
  if (seconds === WINDOW_UNKNOWN && !hasReset) return undefined;
  return {
    unit: fields.unit,
    limit,
    remaining: remaining && Math.min(remaining, limit),
    reset_ms: hasReset ? Math.round(resetMs) : undefined,
    per_seconds: seconds,
  };
}

function integer(text: string | undefined, most: number): number | undefined {
  return /^\d{1,15}$/.test(text ?? "") && Number(text) <= most ? Number(text) : undefined;
}
