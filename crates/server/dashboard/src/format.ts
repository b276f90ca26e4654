import type { Limit, Override, Period, Plan, QuotaRate } from "./api/types";
import { isBucket, parseQuotaBucket, quotaOfPool } from "./ids";
import { dollars, MONEY } from "./money";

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

export const unitName = (unit = "starts") => (unit === MONEY ? "dollars" : unit);

/** A count without the name of its unit. */
export const figure = (count: number, unit?: string | null) =>
  unit === MONEY ? dollars(count) : number(count);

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

const rounded = new Intl.NumberFormat("en", { maximumSignificantDigits: 3 });
const PACES = [
  [1, "s"],
  [60, "min"],
  [3600, "h"],
  [86400, "day"],
] as const;

/** Formats rates per second in one unit: the shortest in which each is zero or at least 1. */
export function paces(...rates: number[]) {
  const [seconds, unit] =
    PACES.find(([seconds]) => rates.every((rate) => !rate || rate * seconds >= 0.995)) ?? PACES[3];
  return rates.map((rate) => (rate ? `${rounded.format(rate * seconds)}/${unit}` : "0"));
}

export const milliseconds = (ms: number) => (ms < 1000 ? `${number(ms)}ms` : duration(ms / 1000));

/** Rounds down, so that only a full share is 100%. */
export function percent(part: number, whole: number) {
  if (!whole) return "–";
  const share = Math.floor((100 * part) / whole);
  return part && !share ? "<1%" : `${share}%`;
}

export const WINDOWS = new Map([
  [1, "second"],
  [60, "minute"],
  [3600, "hour"],
  [86400, "day"],
]);

export const PERIODS: Period[] = ["day", "week", "month"];

/** The length of a calendar period is only nominal, so the period comes first. */
export const per = (seconds: number, period?: Period | null) =>
  period ? `per calendar ${period}` : `per ${WINDOWS.get(seconds) ?? duration(seconds)}`;

export const ratePer = (rate: QuotaRate) => per(rate.per_seconds ?? 0, rate.period);

/** `tokens per minute`. */
export const nameRate = (rate: QuotaRate) => `${unitName(rate.unit)} ${ratePer(rate)}`;

export const describeScope = (quota: string, tenant?: string | null) =>
  tenant ? `tenant ${tenant} of ${quota}` : quota;

/** `tokens/60s` becomes `tokens per minute`. */
export function nameRateKey(key: string) {
  const slash = key.lastIndexOf("/");
  const length = key.slice(slash + 1);
  return `${unitName(key.slice(0, slash))} ${per(
    parseInt(length),
    PERIODS.find((name) => name === length),
  )}`;
}

/** A quota's pool or window in words. */
export function nameWindow(id: string, quota?: string | null) {
  const bucket = parseQuotaBucket(id);
  if (bucket)
    return `${bucket.quota} (${list(nameRateKey(bucket.rate), bucket.tenant && `tenant ${bucket.tenant}`)})`;
  return quotaOfPool(id, quota) ?? id;
}

/** `1,200 tokens` or `$5`. Only a quota's rates have a unit. */
export function quantity(count: number, unit?: string | null) {
  if (unit === "requests") return plural(count, "request");
  return unit && unit !== MONEY ? `${number(count)} ${unit}` : figure(count, unit);
}

/** A bucket has settings only while its window is open. */
export const noRate = (id: string) => (isBucket(id) ? "No open window" : "No rate limit");

export const list = (...parts: unknown[]) => parts.filter(Boolean).join(", ");

export function describeOverride({ amount, count, window_s }: Override, unit?: string | null) {
  return list(
    amount != null && (amount ? `${number(amount)} at once` : "paused"),
    count != null && `rate ${quantity(count, unit)}`,
    window_s && `${duration(window_s)} window`,
  );
}

const describeRate = (rate: QuotaRate) => `${quantity(rate.count, rate.unit)} ${ratePer(rate)}`;

const describeRateOptions = ({ unit, style, burst, time_zone, starts_on }: QuotaRate) =>
  list(
    style?.replace("_", " "),
    burst && `burst ${figure(burst, unit)}`,
    time_zone,
    starts_on && `from day ${starts_on}`,
  );

export const describeRateFully = (rate: QuotaRate) =>
  `${describeRate(rate)} (${describeRateOptions(rate)})`;

export const describePlan = ({ max, queue, rates = [], weight }: Plan, describe = describeRate) =>
  list(
    max != null && `${number(max)} at once`,
    queue != null && `queue of ${number(queue)}`,
    ...rates.map(describe),
    `weight ${number(weight ?? 1)}`,
  );

export const describeQueueTimeout = (seconds: number) =>
  seconds ? duration(seconds) : "Now or never";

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
