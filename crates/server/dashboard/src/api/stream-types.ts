// The events of `GET /v1/stream`, which OpenAPI does not describe. See `src/stream` in the server.
import type {
  Condition,
  Flow,
  Job,
  Override,
  Pause,
  Period,
  Schemas,
  Stats,
  TenantQueue,
  WaitsFor,
} from "./types";

export interface Pool {
  id: string;
  event: string | null;
  events?: string[];
  more_events?: boolean;
  condition: Condition;
  flow?: Flow;
  recent_failures?: number;
  running: number;
  queued: number;
  delayed: number;
  limits: Schemas["LimitsInForce"];
  window: {
    used: number;
    max: number;
    window_s: number;
    style: Schemas["Style"];
    expires_at: string | null;
  } | null;
  waits_for: WaitsFor | null;
  backoff_until?: string;
  backoff_key?: string;
  pause?: Pause;
  tenants?: number;
  quota?: string;
  unit?: string;
  period?: Period;
  override: Override | null;
  mismatches: string[];
  starts_after_reset: number;
}

export interface History {
  at_s: number[];
  starts: number[];
  used: (number | null)[];
  max: (number | null)[];
  running: (number | null)[];
  queued: (number | null)[];
}

type JobSummary = Pick<
  Job,
  | "id"
  | "event"
  | "state"
  | "priority"
  | "attempt"
  | "server"
  | "launched_at"
  | "started_at"
  | "tenant"
  | "cost"
>;

/** Each event replaces the previous one of its name. */
export interface Topics {
  pools: {
    total: number;
    matched: number;
    critical: number;
    recent_failures?: number;
    truncated: boolean;
    starts_after_reset: number;
    rows: Pool[];
  };
  pool: {
    row: Pool | null;
    queue: JobSummary[];
    running: JobSummary[];
    blocked_pools: string[];
    tenant_queues?: TenantQueue[];
    history: History;
  };
  jobs: { items: Job[]; before: number | null };
  stats: Stats;
}

export interface StreamStatus {
  now: string;
  age_ms: number | null;
  has_leader: boolean;
  stale: boolean;
  degraded: boolean;
  problems?: string[];
}
