// What the pages derive from a quota's rates.
import type { LimitUsage, Plan, QuotaRate, RateLimit, StoredQuota, UsageCounts } from "./api/types";

/** What identifies a rate in a request. */
export const rateName = ({ unit, per_seconds, period }: QuotaRate) =>
  period ? { unit, period } : { unit, per_seconds };

export const isRate = (limit: LimitUsage): limit is RateLimit => limit.rate != null;

/** The limits of one quota, or of one tenant in it. */
export const limitsOf = (
  usage: { limits?: LimitUsage[] } | undefined,
  quota: string,
  tenant?: string,
) => usage?.limits?.filter((limit) => limit.quota === quota && limit.tenant == tenant) ?? [];

export const jobsMax = ({ usage, name }: StoredQuota) =>
  limitsOf(usage, name).find(({ kind }) => kind === "max")?.limit;

export const scarcestRate = ({ usage }: StoredQuota) =>
  usage.limits?.filter(isRate).find((limit) => limit.scarcest);

export const planNames = (quota: StoredQuota) => Object.keys(quota.plans ?? {});

const LENGTHS = [
  ["d", 86400],
  ["h", 3600],
  ["m", 60],
  ["s", 1],
] as const;

/** A rate as a plan's `none` names it, such as `tokens/month` or `requests/1m`. */
function limitName({ unit = "requests", per_seconds, period }: QuotaRate) {
  const seconds = per_seconds ?? 0;
  const [suffix, length] = LENGTHS.find(([, length]) => seconds % length === 0) ?? LENGTHS[3];
  return `${unit}/${period ?? `${seconds / length}${suffix}`}`;
}

/** The limits in effect. A plan follows the ordinary ones that it neither has nor lifts. */
export function tenantLimits(quota: StoredQuota, name?: string | null): Plan {
  const ordinary = quota.per_tenant ?? { rates: [] };
  const plan = name ? quota.plans?.[name] : undefined;
  if (!plan) return ordinary;
  const rates = plan.rates ?? [];
  const none = quota.lifted?.[name ?? ""] ?? [];
  const named = [...none, ...rates.map(limitName)];
  const bound = (field: "max" | "queue") =>
    plan[field] ?? (none.includes(field) ? undefined : ordinary[field]);
  const followed = ordinary.rates?.filter((rate) => !named.includes(limitName(rate))) ?? [];
  return { ...plan, max: bound("max"), queue: bound("queue"), rates: [...rates, ...followed] };
}

/** The shared rates, then those of each tenant, then those of the plans. */
export const allRates = (quota: StoredQuota) => [
  ...quota.rates,
  ...[undefined, ...planNames(quota)].flatMap((plan) => tenantLimits(quota, plan).rates ?? []),
];

/** The billing day unless it is the 1st. It may be an ancestor's. */
export function monthStartsOn(quota?: StoredQuota) {
  const calendar = quota?.usage.calendar;
  return calendar?.starts_on === 1 ? undefined : calendar?.starts_on;
}

/** A quota without rates has no unit, and is measured in starts. */
export function amountOf(counts: UsageCounts | undefined, unit?: string) {
  if (!counts || !unit) return counts?.starts ?? 0;
  return Object.hasOwn(counts.units, unit) ? counts.units[unit]! : 0;
}
