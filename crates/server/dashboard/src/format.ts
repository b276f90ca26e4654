import type { Limit, Override } from "./api/types";

const numbers = new Intl.NumberFormat("en");

export const number = (value?: number | null) => (value == null ? "–" : numbers.format(value));

// Truncates, so that a window with units left does not look full.
const compact = new Intl.NumberFormat("en", {
  notation: "compact",
  maximumSignificantDigits: 4,
  roundingMode: "trunc",
});

export const isLarge = (value: number) => value >= 1e6;

/** 1,250,000 becomes `1.25M`. Smaller numbers keep all their digits. */
export const abbreviate = (value: number) =>
  isLarge(value) ? compact.format(value) : number(value);

export const plural = (count: number, noun: string) =>
  `${number(count)} ${noun}${count === 1 ? "" : "s"}`;

/** `token_bucket` becomes `Token bucket`. */
export const words = (name: string) =>
  name.charAt(0).toUpperCase() + name.slice(1).replaceAll("_", " ");

export function duration(seconds: number) {
  const s = Math.max(0, Math.ceil(seconds));
  const pair = (size: number, unit: string, subsize: number, subunit: string) => {
    const rest = Math.floor((s % size) / subsize);
    return `${Math.floor(s / size)}${unit}${rest ? ` ${rest}${subunit}` : ""}`;
  };
  if (s < 60) return `${s}s`;
  if (s < 3600) return pair(60, "m", 1, "s");
  return s < 86400 ? pair(3600, "h", 60, "m") : pair(86400, "d", 3600, "h");
}

export const WINDOWS = new Map([
  [1, "second"],
  [60, "minute"],
  [3600, "hour"],
  [86400, "day"],
]);

export const per = (seconds: number) => `per ${WINDOWS.get(seconds) ?? duration(seconds)}`;

/** A bucket has settings only while its window is open. */
export const noRate = (id: string) => (id.startsWith("rate:") ? "No open window" : "No rate limit");

export const list = (...parts: unknown[]) => parts.filter(Boolean).join(", ");

export function describeOverride({ amount, count, window_s }: Override) {
  return list(
    amount != null && (amount ? `${number(amount)} at once` : "paused"),
    count != null && `rate ${number(count)}`,
    window_s && `${duration(window_s)} window`,
  );
}

export function describeLimit(limit: Limit) {
  const value = (field: string) => Number(limit[field] ?? 0);
  const named = (field: string) => limit[field] && `${field} ${limit[field]}`;
  const options = list(
    limit.style && String(limit.style).replace("_", " "),
    limit.burst && `burst ${number(value("burst"))}`,
    ...["align", "mode", "weight"].map(named),
  );
  switch (limit.type) {
    case "job":
      return list(
        limit.amount ? `${number(value("amount"))} at once` : "Unlimited jobs",
        limit.rate && `${number(value("rate"))} ${per(value("window"))}`,
        options,
        limit.cap_key && `key ${limit.cap_key}`,
      );
    case "rate":
      return list(`${number(value("count"))} ${per(value("per_seconds"))}`, options, named("key"));
    case "queue":
      return `Queue of ${number(value("amount"))}`;
    case "time":
      return `Stop after ${duration(value("duration"))}`;
    case "retry":
      return list(
        `Retry ${plural(value("amount"), "time")} after ${duration(value("duration"))}`,
        named("backoff"),
      );
    default:
      return words(limit.type);
  }
}
