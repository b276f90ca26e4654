// Responses of the HTTP API with their field names in camel case. Times are RFC 3339 strings.
import type { Cost } from "../base/thread-messages";

export interface RateUsage {
  unit: string;
  used: number;
  /** Includes an override and `credit`. */
  limit: number;
  /** What credits add until the budget resets. Absent if there are none. */
  credit?: number;
  remaining: number;
  resetsAt: string | null;
}

export interface Credits {
  quota: string;
  tenant?: string;
  /** The budgets that the call named, as they are afterwards. */
  rates: RateUsage[];
  /** These are also logged. */
  warnings: Warning[];
}

export interface LimitOverride {
  /** The rate as it is defined. */
  rate?: { unit: string; count: number; period?: "day" | "week" | "month"; perSeconds?: number };
  /** The count in effect. */
  value: number;
  expiresAt?: string;
  note?: string;
  author?: string;
}

/** A likely mistake in an edit that took effect. Match on `code`; `message` is for people. */
export interface Warning {
  code: string;
  message: string;
}

export interface Assignment {
  tenant: string;
  plan?: string;
  startsOn?: number;
  rates: RateUsage[];
  /** The tenant's overrides that apply instead of the plan's counts. */
  overrides: LimitOverride[];
  /** These are also logged. */
  warnings: Warning[];
}

export interface UsageCounts {
  starts: number;
  units: Cost;
  denials: number;
  failures: number;
  throttles: number;
  backoffs: number;
  waitMeanMs: number;
  waitMaxMs: number;
}

export interface TenantCounts extends UsageCounts {
  tenant: string;
  /** The tenant's own month, if it has its own billing day. */
  since?: string;
  until?: string;
}

export interface UsageReport {
  since: string;
  until: string;
  timeZone?: string;
  total: UsageCounts;
  /** The days of the month, which are kept for a shorter time than its total. */
  points: (UsageCounts & { at: string })[];
  tenants?: TenantCounts[];
  /** Work without a tenant, and that of tenants that are not listed. */
  other?: UsageCounts;
  /** Why the report is not exact, such as `expired`. Absent if it is exact. */
  incomplete?: string[];
}

const camelCase = (name: string) => name.replace(/_(.)/g, (_, next: string) => next.toUpperCase());

/** @internal */
export function toView<T>(json: unknown): T {
  if (Array.isArray(json)) return json.map(toView) as T;
  if (typeof json !== "object" || json === null) return json as T;
  // The keys of `units` are the user's names, such as `input_tokens`.
  const entries = Object.entries(json as Record<string, unknown>).map(([name, value]) => [
    camelCase(name),
    name === "units" ? value : toView(value),
  ]);
  return Object.fromEntries(entries) as T;
}
