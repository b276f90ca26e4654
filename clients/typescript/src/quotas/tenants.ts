// What limits one tenant. States and codes are open sets, and times are RFC 3339 strings.
import { type LimitOverride, type RateUsage, toView, type UsageCounts } from "./views";

/** One cause of a state. Match on `code`; `message` is for people. */
export interface Reason {
  code: string;
  state: string;
  severity: string;
  message: string;
  /** Whose limit or pause it is, which may be an ancestor. */
  quota?: string;
  tenant?: string;
  /** The `name` of a `Limit`. */
  limit?: string;
  /** When the limit runs out or resets, or the pause ends. */
  at?: string;
  count?: number;
}

/** A limit in effect, and its use. */
export interface Limit extends RateUsage {
  /** `rate`, `max` or `queue`. */
  kind: string;
  /** Such as `microusd/month` or `max`. */
  name: string;
  /** The quota that owns it. */
  quota: string;
  /** Absent if all tenants share it. */
  tenant?: string;
  plan?: string;
  /** What credits add until the budget resets. */
  credit: number;
  /** When a budget is used up at its current pace, if that is before it resets. */
  runsOutAt?: string;
  backoffUntil?: string;
  /** The rate as it is defined. */
  rate?: LimitOverride["rate"];
  override?: LimitOverride;
}

/** The work that named one quota directly. */
export interface QuotaCounts extends UsageCounts {
  quota: string;
}

/** A tenant's current billing month. */
export interface Spending {
  month?: string;
  since: string;
  until: string;
  timeZone?: string;
  total: UsageCounts;
  /** The quota and its descendants, largest first. */
  quotas: QuotaCounts[];
  /** The unit by which they are sorted. */
  rankedBy?: string;
  /** Why the counts are not exact. Absent if they are. */
  incomplete?: string[];
}

export interface TenantStatus {
  quota: string;
  tenant: string;
  plan?: string;
  /** The quota on which the plan is assigned, which may be an ancestor. */
  planQuota?: string;
  startsOn?: number;
  /** Such as `ok`, `running_out`, `spent` or `paused`. */
  state: string;
  /** `ok`, `info`, `warning`, or `critical` if someone should act. */
  severity: string;
  /** The most severe first. */
  reasons: Reason[];
  limits: Limit[];
  running: number;
  queued: number;
  backoffUntil?: string;
  /** In this billing month. Absent without `spending`. */
  denials?: number;
  /** Absent if the cluster does not report it. */
  spending?: Spending;
}

interface TenantBody extends Omit<TenantStatus, "state" | "severity" | "reasons" | "limits"> {
  condition: { state: string; severity: string; reasons?: Reason[] };
  limits?: (Omit<Limit, "credit"> & { credit?: number })[];
}

/** @internal */
export function parseTenant(body: object): TenantStatus {
  const { condition, limits = [], ...rest } = toView<TenantBody>(body);
  return {
    ...rest,
    state: condition.state,
    severity: condition.severity,
    reasons: condition.reasons ?? [],
    limits: limits.map((limit) => ({ credit: 0, ...limit })),
    denials: rest.spending && (rest.spending.total.denials ?? 0),
  };
}
