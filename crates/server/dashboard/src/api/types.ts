// The parts of the HTTP API that the dashboard reads. Times are RFC 3339 strings.

export interface Page<T> {
  items: T[];
  after?: string;
}

export interface Session {
  auth: "off" | "optional" | "required";
  role: string | null;
  key?: string;
  limits: boolean;
  events: string[];
  capacity_keys: string[];
}

export interface ApiKey {
  id: string;
  role: string;
  owner: string;
  limits?: boolean;
  events?: string[];
  capacity_keys?: string[];
  server?: string;
  created_at: string;
  expires_at?: string;
  expired: boolean;
}

export type Scalar = string | number | boolean | undefined;

export interface Limit {
  type: string;
  [field: string]: Scalar;
}

export interface EventDefinition {
  id: string;
  title?: string;
  type: string;
  enabled: boolean;
  category?: string;
  limits: Limit[];
  inherit_rates?: boolean;
  targets?: string[];
  nodes?: { id: string; title?: string; limits: Limit[] }[];
  revision?: number;
}

export interface Override {
  count?: number;
  window_s?: number;
  amount?: number;
  expires_at?: string;
  note?: string;
}

export interface WaitsFor {
  gate: string;
  id?: string;
}

export interface TenantQueue {
  tenant: string;
  waiting: number;
  head: string;
  waits_for?: WaitsFor;
}

export interface Pool {
  id: string;
  event: string | null;
  running: number;
  queued: number;
  delayed: number;
  limits: {
    amount?: number;
    queue?: number;
    rate?: { count: number; window_s: number; style: string; burst?: number };
  };
  window: {
    used: number;
    max: number;
    window_s: number;
    style: string;
    expires_at: string | null;
  } | null;
  waits_for: WaitsFor | null;
  backoff_until?: string;
  tenants?: number;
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

/** Units by window ID. */
export type Cost = Record<string, number>;

export interface JobSummary {
  id: string;
  event?: string | null;
  state: string;
  priority: number;
  attempt: number;
  server?: string | null;
  launched_at: string;
  started_at?: string | null;
  tenant?: string;
  cost?: Cost;
}

export interface Job extends JobSummary {
  code?: number;
  reason?: string;
  description?: string;
  pool?: string;
  executor: string;
  workflow?: { job: string; node: string };
  cancel: boolean;
  inherit_rates?: boolean;
  throttles?: number;
  due_at?: string;
  active_at?: string;
  ended_at?: string;
  limits: { source: string; limit: Limit }[];
  meta?: { at: string; text: string }[];
}

export type Gate = { open: boolean; opens_at?: string; override?: Override } & (
  | { gate: "slot"; running: number; amount?: number; holders: string[] }
  | {
      gate: "rate";
      id: string;
      max: number;
      window?: { count: number; style: string };
      ahead?: string[];
      cost?: number;
      backoff_until?: string;
      reserved_by?: string;
    }
  | { gate: "server"; servers: { id: string; online: boolean; enabled: boolean; room?: number }[] }
);

export interface Forecast {
  state: string;
  reason?: string;
  server?: string;
  tenant?: string;
  position?: number;
  gates: Gate[];
  earliest_at?: string;
  earliest_is_exact?: boolean;
  aborts_at?: string;
}

export interface Stats {
  since: string;
  jobs: Record<"delayed" | "queued" | "starting" | "active", number>;
  launched: number;
  started: number;
  succeeded: number;
  failed: number;
  aborted: Record<string, number>;
  put_back: number;
  queued_by_rate: number;
  rates: Record<"acquired" | "skipped" | "throttled", number>;
}

export interface ClusterNode {
  id: number;
  role: string;
  voter: boolean;
  applied?: number;
  lag?: number;
  client_url?: string;
  time_zone?: string;
  clock_skew_ms?: number;
  version?: string;
}

export interface Cluster {
  node: number;
  leader?: number;
  term: number;
  has_quorum: boolean;
  format: number;
  nodes: ClusterNode[];
  warnings: { detail: string }[];
  network?: { peers: { warning?: string }[] };
}

export interface Server {
  id: string;
  groups: string[];
  max_jobs?: number;
  enabled: boolean;
  revision: number;
  online: boolean;
  draining: boolean;
  starting: number;
  active: number;
  weight: number;
  seen_at?: string;
}

export interface AuditEntry {
  number: number;
  at: string;
  actor?: string;
  action: string;
  operation?: string;
  target?: string;
  change?: string;
}

/** The events of `GET /v1/stream`. Each replaces the previous one of its name. */
export interface Topics {
  pools: {
    total: number;
    matched: number;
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
}
