// Short names for the types that `npm run types` generates from docs/openapi.json.
import type { components } from "./schema";

export type Schemas = components["schemas"];

/** Marks fields that every response has, but that the schema leaves optional. */
type With<T, K extends keyof T> = T & { [F in K]-?: NonNullable<T[F]> };

export type ApiKey = Schemas["KeyView"];
export type AuditEntry = Schemas["AuditEntry"];
export type Backoff = Schemas["BackoffView"];
export type Case = Schemas["Case"];
export type ChildCounts = Schemas["ChildCounts"];
export type ChildFailures = Schemas["ChildFailures"];
export type Cluster = With<Schemas["ClusterStatus"], "warnings">;
export type ClusterNode = Schemas["NodeView"];
export type Condition = Schemas["Condition"];
export type Cost = NonNullable<Job["cost"]>;
export type EditWarning = Schemas["EditWarning"];
export type EventResult = Schemas["EventResult"];
export type FailureGroup = Failures["groups"][0];
export type Failures = Schemas["Failures"];
export type Flow = Schemas["Flow"];
export type Forecast = With<Schemas["WhyView"], "gates">;
export type Gate = Schemas["GateView"];
export type Impact = Schemas["ImpactView"];
export type Job = With<Schemas["JobView"], "limits">;
export type JobOutput = Schemas["JobOutput"];
export type LeaderChange = Schemas["LeaderChange"];
export type LimitOverride = Schemas["LimitOverride"];
export type LimitUsage = Schemas["LimitUsage"];
export type Memory = With<Schemas["MemoryView"], "budget_bytes">;
export type Override = Schemas["Override"];
export type Page<T> = Omit<Schemas["JobViewPage"], "items"> & { items: T[] };
export type Pause = Schemas["PauseView"];
export type Period = Schemas["Period"];
export type Plan = NonNullable<Quota["plans"]>[string];
export type Problem = Schemas["Problem"];
export type Quota = Schemas["Quota"];
export type QuotaOverrides = Schemas["QuotaOverrides"];
export type QuotaRate = Schemas["QuotaRate"];
export type QuotaReset = Schemas["QuotaResetView"];
export type RateLimit = With<LimitUsage, "rate">;
export type RateUsage = Schemas["RateUsage"];
export type ScheduleStatus = Schemas["ScheduleStatus"];
export type Reason = Schemas["Reason"];
export type Retention = Schemas["Retention"];
export type Session = Schemas["SessionView"];
export type Spending = Schemas["Spending"];
export type Stats = Schemas["Statistics"];
export type Step = Schemas["Step"];
export type StoredQuota = With<Quota, "name" | "pool" | "rates" | "usage">;
export type TenantQueue = Schemas["TenantView"];
export type TenantUsage = Schemas["TenantUsage"];
export type UsageCounts = Schemas["UsageCounts"];
export type UsageGap = Schemas["UsageGap"];
export type UsageHistory = Schemas["UsageHistory"];
export type WaitsFor = Schemas["Gate"];
export type WorkerView = Schemas["ServerView"];

/** The response to an edit. */
export type Warned = { warnings?: EditWarning[] };

export type Scalar = string | number | boolean | null | undefined;

/** A limit as forms edit it: by field name, and possibly incomplete. */
export interface Limit {
  type: string;
  [field: string]: Scalar;
}

type Editable<T> = Omit<T, "limits"> & { limits: Limit[] };

export type EventDefinition = Editable<
  Omit<With<Schemas["Event"], "id" | "type" | "enabled">, "nodes">
> & { nodes?: Editable<Schemas["Node"]>[] };
export type Settings = Omit<Schemas["Settings"], "universal_limits"> & {
  universal_limits: Record<keyof Schemas["UniversalLimits"], Limit[]>;
};
