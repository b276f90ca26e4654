// The messages between the application's thread and the worker thread.
//
// Those of one tick are posted together. They are tuples, which are far cheaper to clone than
// objects, and hold only validated values, because one that cannot be cloned would fail them all.
import {
  ApiError,
  FermataError,
  LeaseLost,
  messageOf,
  QueueFull,
  QuotaTimeout,
  Unavailable,
} from "../errors";
import type { FromHandlers, ProcessSettings, ToHandlers, WorkerSettings } from "./handler-messages";

/** Amounts by unit, such as `{ tokens: 1200 }`. */
export type Cost = Record<string, number>;

export const MONEY = "microusd";

/** A cost that the leader fits to the quota. It also ends a wait for it that cannot succeed. */
export interface Estimate {
  /** Those of the submission, in the HTTP API's form. */
  fields: { cost?: Cost; cost_max?: Cost; fit: object };
  /** A permit does not wait in this process behind those of another group. */
  group: string;
  /** What to tell a caller whose `cost_max` is more than a budget has left. */
  advice: string;
}

/** How the leader has fitted an estimate. */
export interface Fitted {
  /** What limits each unit that the quota or an ancestor defines. */
  units?: Record<string, "budget" | "rate" | "unlimited">;
  /** The units whose stated maximum exceeds a whole budget. */
  unreserved?: string[];
}

/** What an attempt has cost. */
export interface Settlement {
  cost?: Cost;
  /** Lets the leader fit the cost to the quota. It has the HTTP API's form. */
  fit?: object;
  /** Set if the work goes on elsewhere. */
  usageId?: string;
  /** They are sent after the completion. */
  charges?: Charge[];
}

/** The total usage of a batch or background call, in the HTTP API's form. */
export interface Charge {
  usage_id: string;
  cost: Cost;
  if_known: boolean;
}

/** Increases with every start in the cluster. Compare `index` first, then `ordinal`. */
export interface FencingToken {
  readonly index: number;
  readonly ordinal: number;
}

export type JobState = "delayed" | "queued" | "starting" | "active" | "complete" | "aborted";

/** `rejected` means that a limit aborted the job at its submission. */
export type JobResult = "succeeded" | "failed" | "cancelled" | "rejected";

export interface ChildCounts {
  total: number;
  succeeded: number;
  /** Those that failed for good, were cancelled or were aborted. */
  failed: number;
}

/** How far a running job has come. `done` may exceed `total`, and `total` may be 0. */
export interface JobProgress {
  done: number;
  total: number;
}

/** The fields of the HTTP API's job that this package reads. */
export interface JobView {
  id: string;
  state: JobState;
  attempt: number;
  cancel?: boolean;
  child_counts?: ChildCounts;
  code?: number;
  deduplicated?: boolean;
  description?: string;
  ended_at?: string;
  error?: string;
  /** What a summary has in place of `error`. */
  error_line?: string;
  fitted?: Fitted;
  parent?: string;
  progress?: JobProgress;
  reason?: string;
  repeated?: boolean;
  replaced_by?: string;
  result?: JobResult;
  retried_as?: string;
  /** From a watch, if a limit aborted the job: the time until a new one could start. */
  retry_after_ms?: number;
  retry_of?: string;
  start_index?: FencingToken;
  tenant?: string;
  value?: unknown;
  value_error?: string;
  warnings?: string[];
}

export interface Connection {
  urls: string[];
  apiKey?: string;
  apiKeyFile?: string;
  caCert?: string;
  unavailableTimeoutMs: number;
  failsOpen: boolean;
}

/** A request that is safe to repeat. */
export interface ApiRequest {
  method: "GET" | "POST" | "PUT" | "DELETE";
  path: string;
  /** JSON text. */
  body?: string;
  idempotencyKey?: string;
  prefer?: string;
  traceparent?: string;
}

/** A POST that is safe to repeat. Its path and key need no escaping in JSON. */
export interface Post {
  path: string;
  /** JSON text. */
  body?: string;
  idempotencyKey?: string;
  /** Whether the application chose its job's ID. Every other ID or key is generated. */
  hasChosenId?: boolean;
  traceparent?: string;
  /** How many items it counts as, if it is a list of takes. */
  weight?: number;
}

export interface TenantChoice {
  tenant?: string;
  /** Set if the tenant is only that of the enclosing permit or job, or the caller wants none. */
  tenantSource?: "inherited" | "none";
}

/** The tenant of a take or charge, in the HTTP API's form. */
export const tenantFields = ({ tenant, tenantSource }: TenantChoice) => ({
  tenant,
  tenant_inherited: tenantSource === "inherited" || undefined,
});

/** Only a submission can get a tenant from elsewhere, so only it has to decline one. */
export const submissionTenantFields = (choice: TenantChoice) => ({
  ...tenantFields(choice),
  no_tenant: choice.tenantSource === "none" || undefined,
});

export const takeBody = (demand: Demand) =>
  JSON.stringify({ cost: demand.cost, ...tenantFields(demand), priority: demand.priority });

/** The fields of the HTTP API's quota that the application's thread reads. */
export interface StoredQuota {
  usage?: { warnings?: { message: string }[] };
}

/** What a permit or a take asks for. */
export interface Demand extends TenantChoice {
  quota: string;
  cost?: Cost;
  priority?: number;
  /** Whether it may wait at all. */
  waits: boolean;
  deadline: number;
}

/** Takes with the same priority and units, stored by column to make them cheap to clone. */
export type TakeList = [
  priority: number | undefined,
  units: string[],
  tenants: (string | undefined)[],
  /** One amount for each unit of the first take, then of the second, and so on. */
  amounts: number[],
  /** How many consecutive identical calls each take stands for. */
  counts: number[],
  /** Whether all of the tenants are inherited. Otherwise none is. */
  isInherited: boolean,
];

/** What only some permits have. */
export interface PermitExtras extends Pick<TenantChoice, "tenantSource"> {
  /** Replaces `cost`. */
  estimate?: Estimate;
  /** The enclosing permit or job, whose slots it may use. */
  borrows?: string;
  /** The running attempt, if that is a worker's job. */
  borrowsAttempt?: number;
  /** That of the job whose handler wants the permit. */
  traceparent?: string;
}

export interface PermitDemand extends Demand, PermitExtras {
  leaseS: number;
}

/** A `PermitDemand` between the threads. */
export type PermitRow = [
  quota: string,
  /** JSON text. */
  cost: string | undefined,
  tenant: string | undefined,
  priority: number | undefined,
  waits: boolean,
  deadline: number,
  leaseS: number,
  extras: PermitExtras | undefined,
];

export type Grant = [
  id: string,
  /** The two parts of its fencing token. */
  index?: number,
  ordinal?: number,
  /** Shared memory, which a blocked thread can read. The slot says until when the work may run. */
  page?: BigInt64Array,
  slot?: number,
  fitted?: Fitted,
  /** The one that the cluster chose, which may be that of a permit in a related quota. */
  tenant?: string,
];

/** A limit that a vendor's headers state, in the HTTP API's form. */
export interface Reading {
  unit: string;
  limit: number;
  remaining?: number;
  reset_ms?: number;
  per_seconds?: number;
}

/** How the work under a permit ended. */
export interface Report extends Settlement {
  outcome: "succeeded" | "failed" | "unused";
  /** An error's type or an HTTP status. Work that did not succeed and has none was withdrawn. */
  failure?: string;
  throttledMs?: number;
  readings?: Reading[];
  /** A refusal that counts toward slowing the quota. */
  refused?: { repeat?: boolean; retry_after_s?: number };
  /** Whether the vendor's refusal and limits concern only the permit's tenant. */
  tenantOnly?: boolean;
}

/** A success that has nothing to report but a cost is only that cost's JSON text, or empty. */
export type PackedReport = Report | string;

/** How the worker last reached the leader. */
export interface LeaderRoute {
  url: string;
  /** The header lines of a batch, without its preferences. */
  headers: string;
  caCert?: string;
  view: string;
  epoch: number;
}

/** What a response says about the cluster. Only the worker handles a change of it. */
export const clusterView = (header: (name: string) => string | undefined) =>
  `${header("fermata-leader")} ${header("fermata-cluster")} ${header("fermata-members")}`;

/** Where and when the application's thread has sent a request. */
export interface Sent {
  url: string;
  epoch: number;
  sentAt: number;
}

/** The arguments and the result of each operation. `lease` is the application's ID for a permit. */
export interface Operations {
  /** Sends a request on its own route. */
  request: [[ApiRequest], unknown];
  /** The same, through any outage and a proxy's refusals, until it is aborted. */
  persist: [[ApiRequest], unknown];
  /** `chosen` has the positions of the jobs whose ID the application chose. */
  submit: [[bodies: string[], chosen: number[]], void];
  declare: [[quota: string, body: string, deadline: number], StoredQuota];
  cancel: [[job: string], JobView];
  wait: [[job: string], JobView];
  charge: [[path: string, body: string], void];
  /** The calls are numbered list by list. */
  tryTake: [[path: string, lists: TakeList[]], void];
  /** These go on with a request that the application's thread has sent. A `response` message follows. */
  resumeTake: [[Post, Sent], Outcomes["tryTake"]];
  resumeSubmit: [[Post, Sent], Outcomes["submit"]];
  take: [[Demand], void];
  /** With a report, it first reports a throttle of the held permit. */
  acquire: [[lease: number, report: Report | undefined, ...PermitRow], Grant];
  /** Returns the outcome of the releases that got none in time. */
  release: [[leases: number[], reports: PackedReport[]], Outcomes["release"]];
  /** Polls for a worker until it has drained. The memory is that of its `SharedStopState`. */
  work: [[WorkerSettings, ProcessSettings, SharedArrayBuffer], void];
}

/** The operations that carry many calls, and what each of those calls gets. */
export interface Outcomes {
  /** Only the state and any tenant, if the caller can derive the other fields from its request. */
  submit: JobState | `${JobState} ${string}` | JobView | Failed;
  tryTake: [error?: ErrorData, rate?: RateLeft];
  /** A warning, if the cluster did not accept the whole report. */
  release: string | undefined;
}

export type RateLeft = [unit: string, limit: number, remaining: number, resetAfterMs?: number];

/** The rate that takes like the last one would use up first. */
export interface TightestRate {
  unit: string;
  limit: number;
  remaining: number;
  resets_in_ms?: number;
}

export interface Failed {
  error: ErrorData;
}

/** A job that failed has an `error` too, but that is text. */
export const isFailed = (outcome: JobView | Failed): outcome is Failed =>
  typeof outcome.error === "object";

export type Call = {
  [K in keyof Operations]: [type: K, id: number, client: number, ...Operations[K][0]];
}[keyof Operations];

export type ToWorker =
  | Call
  | FromHandlers
  | [type: "connect", client: number, Connection]
  | [type: "abort", id: number]
  // A string says why there is none.
  | [type: "response", id: number, RawResponse | string]
  | [type: "exit", reports: Map<number, Report>, done: Int32Array];

export type FromWorker =
  | ToHandlers
  | [type: "result", id: number, value: unknown]
  | [type: "error", id: number, ErrorData]
  // The outcome of a range of an operation's calls, before its result.
  | [type: "settled", id: number, from: number, to: number, outcome: unknown]
  // Takes that passed, in one flat list: the number of each call, and the four values of its rate.
  | [type: "granted", id: number, values: unknown[]]
  | [type: "warning", id: number, message: string]
  | [type: "route", client: number, LeaderRoute | undefined]
  // Another cluster has taken the place of the one that it knew.
  | [type: "replaced", client: number]
  | [type: "lost", lease: number, reason: string]
  // A warning: the work goes on, although a renewal has failed.
  | [type: "unrenewed", lease: number, message: string];

/** An error as plain data, because a structured clone drops its class and fields. */
export type ErrorData = Pick<Error, "name" | "message"> & Partial<ApiError & QueueFull>;

export function encodeError(error: unknown): ErrorData {
  const fields = error instanceof FermataError ? error : {};
  return { name: "FermataError", ...fields, message: messageOf(error) };
}

export function decodeError(data: ErrorData): FermataError {
  const { name, message, status = 0, code = "", detail = "", field, retryAfterMs } = data;
  switch (name) {
    case "ApiError":
      return new ApiError(status, code, detail, field);
    case "QuotaTimeout":
      return new QuotaTimeout(message, retryAfterMs);
    case "QueueFull":
      return new QueueFull(message, retryAfterMs, data.isTenantLimit);
    case "Unavailable":
      return new Unavailable(message);
    case "LeaseLost":
      return new LeaseLost(message);
    default:
      return new FermataError(message);
  }
}

export const quotaPath = (name: string) => `/v1/quotas/${encodeURIComponent(name)}`;
export const jobPath = (id: string) => `/v1/jobs/${encodeURIComponent(id)}`;

export interface RawResponse {
  status: number;
  /** By lower-case name. */
  headers: Map<string, string>;
  text: string;
  /** Whether the connection can carry another request. */
  keepsAlive: boolean;
}
