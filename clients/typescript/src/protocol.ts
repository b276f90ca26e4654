// The messages between the application's thread and the worker thread.
import {
  ApiError,
  FermataError,
  LeaseLost,
  messageOf,
  QueueFull,
  QuotaTimeout,
  Unavailable,
} from "./errors";

/** Amounts by unit, such as `{ tokens: 1200 }`. */
export type Cost = Record<string, number>;

/** Increases with every start in the cluster. Compare `index` first, then `ordinal`. */
export interface FencingToken {
  readonly index: number;
  readonly ordinal: number;
}

export type JobState = "delayed" | "queued" | "starting" | "active" | "complete" | "aborted";

/** `rejected` means that a limit aborted the job at its launch. */
export type JobResult = "succeeded" | "failed" | "cancelled" | "rejected";

/** How long a caller, or an exiting process, waits for a release or a withdrawal. */
export const CLEANUP_MS = 2000;

/** The fields of the HTTP API's job that this package reads. */
export interface JobView {
  id: string;
  state: JobState;
  attempt: number;
  cancel?: boolean;
  code?: number;
  cost?: Cost;
  deduplicated?: boolean;
  description?: string;
  ended_at?: string;
  reason?: string;
  result?: JobResult;
  retried_as?: string;
  retry_of?: string;
  start_index?: FencingToken;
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
  method: "GET" | "POST" | "PUT";
  path: string;
  /** JSON text. */
  body?: string;
  idempotencyKey?: string;
  /** Makes it a long poll that ends at this time. */
  pollUntil?: number;
  /** Unlike other plain requests, a charge may fail open. */
  isCharge?: boolean;
}

/** What a permit or a take asks for. */
export interface Demand {
  quota: string;
  cost?: Cost;
  tenant?: string;
  priority?: number;
  /** Whether it may wait at all. */
  waits: boolean;
  deadline: number;
}

export interface PermitDemand extends Demand {
  leaseS: number;
  /** Whether `cost` is a preset's estimate, which is reduced to what the quota accepts. */
  isEstimate: boolean;
}

export interface Grant {
  id: string;
  fencingToken?: FencingToken;
  /** Shared memory with the time until which the permit is valid. A blocked thread can read it. */
  validUntil?: BigInt64Array;
  /** Set if an estimate has none of the quota's units. */
  warning?: string;
}

/** How the work under a permit ended. */
export interface Report {
  outcome: "succeeded" | "failed" | "unused";
  cost?: Cost;
  throttledMs?: number;
}

/** The arguments and the result of each operation. `lease` is the application's ID for a permit. */
export interface Operations {
  request: [ApiRequest, unknown];
  take: [Demand, void];
  acquire: [{ lease: number; demand: PermitDemand }, Grant];
  /** Reports a throttle and waits for the next start. */
  requeue: [{ lease: number; demand: PermitDemand; report: Report }, Grant];
  /** Returns a warning if the cluster did not accept the whole report. */
  release: [{ lease: number; report: Report }, string | undefined];
}

export type Call = {
  [K in keyof Operations]: { type: K; id: number; connection: Connection; args: Operations[K][0] };
}[keyof Operations];

export type ToWorker =
  | Call
  | { type: "abort"; id: number }
  | { type: "exit"; reports: Map<number, Report>; done: Int32Array };

export type FromWorker =
  | { type: "result"; id: number; value: unknown }
  | { type: "error"; id: number; error: ErrorData }
  | { type: "lost"; lease: number; reason: string };

/** An error as plain data, because a structured clone drops its class and fields. */
export type ErrorData = Pick<Error, "name" | "message"> & Partial<ApiError & QuotaTimeout>;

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
      return new QueueFull(message, retryAfterMs);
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
