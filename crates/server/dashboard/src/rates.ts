// What the pages derive from a quota's rates.
import type { Pool } from "./api/stream-types";
import type { Plan, QuotaRate, RateUsage, StoredQuota, UsageCounts } from "./api/types";

export interface MeteredRate {
  rate: QuotaRate;
  usage: RateUsage;
}

/** What identifies a rate in a request. */
export const rateName = ({ unit, per_seconds, period }: QuotaRate) =>
  period ? { unit, period } : { unit, per_seconds };

export const meteredRates = ({ rates, usage }: StoredQuota): MeteredRate[] =>
  rates.map((rate, index) => ({ rate, usage: usage.rates[index]! }));

export const planNames = (quota: StoredQuota) => Object.keys(quota.plans ?? {});

/** A plan replaces `per_tenant` as a whole. */
export const tenantLimits = (quota: StoredQuota, plan?: string | null): Plan =>
  (plan ? quota.plans?.[plan] : quota.per_tenant) ?? {};

export const tenantRates = (quota: StoredQuota, plan?: string | null) =>
  tenantLimits(quota, plan).rates ?? [];

/** The shared rates, then those of each tenant, then those of the plans. */
export const allRates = (quota: StoredQuota) => [
  ...quota.rates,
  ...[undefined, ...planNames(quota)].flatMap((plan) => tenantRates(quota, plan)),
];

/** The billing day unless it is the 1st. It may be an ancestor's, but older nodes send no calendar. */
export function monthStartsOn(quota?: StoredQuota) {
  const calendar =
    quota && (quota.usage.calendar ?? allRates(quota).find(({ period }) => period === "month"));
  return calendar?.starts_on === 1 ? undefined : calendar?.starts_on;
}

function fullness({ used, limit, vendor }: RateUsage) {
  const allowed = Math.min(limit, vendor?.count ?? limit);
  return allowed ? used / allowed : Number.MAX_VALUE;
}

/** The rate that the next job waits for, or else the fullest. */
export function scarcestRate(quota: StoredQuota, row?: Pool | null) {
  const rates = meteredRates(quota);
  const gate = row?.waits_for;
  const id = gate?.gate === "rate" ? gate.id : gate?.gate === "window" && quota.pool;
  // During a pause, jobs wait at the first rate however empty it is.
  const awaited = rates.find(({ usage }) => usage.window === id && !usage.backoff_until);
  return awaited ?? rates.sort((a, b) => fullness(b.usage) - fullness(a.usage))[0];
}

/** A quota without rates has no unit, and is measured in starts. */
export const amountOf = (counts: UsageCounts, unit?: string) =>
  unit ? (Object.hasOwn(counts.units, unit) ? counts.units[unit]! : 0) : counts.starts;

const latest = (times: (string | null | undefined)[]) =>
  times.filter((at) => at != null).sort((a, b) => Date.parse(b) - Date.parse(a))[0];

/** When the last backoff of the quota or of a shared rate ends. */
export const pausedUntil = ({ usage }: StoredQuota) =>
  latest([usage, ...usage.rates].map((it) => it.backoff_until));
