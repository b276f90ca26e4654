// What the two threads say about handlers. The worker thread polls, and the application's runs them.

export interface WorkerSettings {
  events: string[];
  /** What the cluster has returned for the declaration of its tasks. */
  taskVersions?: string[];
  maxJobs: number;
  workerId: string | undefined;
  groups: string[];
  graceMs: number;
  drainTimeoutMs: number;
  requeueInterrupted: boolean;
}

/** What the worker thread needs to end this process. */
export interface ProcessSettings {
  /** The `NAME=VALUE` that its commands inherit. */
  ancestorMark: string;
  workerSource: string;
}

/** The fields of the HTTP API's offer that this package reads. */
export interface Offer {
  job: string;
  attempt: number;
  event?: string;
  params?: unknown;
  tenant?: string;
  scheduled_at?: string;
  scheduled_at_local?: string;
  first_run?: string;
  has_earlier_steps?: boolean;
  /** It needs no confirmation. */
  confirmed?: boolean;
  /** It must wait for a free place. */
  ahead?: boolean;
}

/** Cloning the other fields of an offer would cost as much again. */
export function forHandler(offer: Offer): Offer {
  const { job, attempt, event, params, tenant, scheduled_at, scheduled_at_local } = offer;
  const fields = { job, attempt, event, params, tenant, scheduled_at, scheduled_at_local };
  const { first_run, has_earlier_steps } = offer;
  return first_run ? { ...fields, first_run, has_earlier_steps } : fields;
}

/** What `report()` has recorded, in the form of the HTTP API. */
export interface Reported {
  cost?: Record<string, number>;
  throttled?: { retry_after_s: number; window?: string; tenant?: boolean };
  retry?: boolean;
}

export interface Result extends Reported {
  code: number;
  description?: string;
  /** JSON text. */
  value?: string;
  value_error?: string;
  /** The JSON text of each child. The completion has only their number. */
  spawned?: string[];
  /** Its error is not in the task's `retryOn`. Unlike `retry: false`, this allows a requeue. */
  isPermanent?: boolean;
  /** It was stopped before its handler was called. */
  isUncalled?: boolean;
  /** The handler has returned, and nothing had told it to stop. */
  finished?: boolean;
}

export const CODE_INTERRUPTED = 75;
/** The longest description of a failure. */
export const FAILURE_BYTES_MAX = 16 * 1024;

export const STOP_REASONS = {
  cancelled: "it was cancelled",
  time_limit: "it exceeded its time limit",
  stale: "the attempt is no longer current",
  shutdown: "the worker is shutting down",
  lease: "the worker's lease could not be renewed in time",
};
export type Stop = keyof typeof STOP_REASONS;
const STOPS = Object.keys(STOP_REASONS) as Stop[];

/** What ended a handler: a stop that it learned of, or perhaps the end of a child process. */
export type Cause = Stop | "child";
/** The most that a child's end, its handler's failure and the worker's own signal lie apart. */
export const CHILD_WINDOW_MS = 1000;

/** A call of a handler is known by its number. `id` is that of the operation `work`. */
export type ToHandlers =
  | [type: "run", id: number, call: number, Offer, traceparent: string | undefined]
  | [type: "stop", id: number, call: number, Stop]
  | [type: "logReleased", id: number, call: number]
  | [type: "halt" | "probe", id: number];

/**
 * `settled` follows `ended` and `probe` in the next turn of the event loop, and names the last call
 * that has begun. Until then, `failed` can replace a result.
 *
 * `crashed` says that a job, which may have ended, is ending the process.
 *
 * `log`, `progress` and `decline` share the memory of a `SharedLog`, `SharedProgress` or `SharedDecline`.
 */
export type FromHandlers =
  | [type: "ended", id: number, call: number, Result, cause: Cause | undefined]
  | [type: "decline", id: number, call: number, SharedArrayBuffer]
  | [type: "log" | "progress", id: number, call: number, SharedArrayBuffer]
  | [type: "failed", id: number, call: number, description: string]
  | [type: "settled", id: number, lastCall: number]
  | [type: "crashed", id: number, culprit: [call: number, Result] | undefined]
  | [type: "drain" | "signal", id: number];

export const FROM_HANDLERS: ReadonlySet<string> = new Set<FromHandlers[0]>([
  "ended",
  "decline",
  "log",
  "progress",
  "failed",
  "settled",
  "crashed",
  "drain",
  "signal",
]);

const SLOTS = 4096;

/** The lease and the latest stops in shared memory, which a handler can read while it blocks its thread. */
export class SharedStopState {
  readonly #values: Float64Array;

  constructor(readonly memory = new SharedArrayBuffer(8 * (SLOTS + 1))) {
    this.#values = new Float64Array(memory);
  }

  setUsableUntil(time: number): void {
    this.#values[SLOTS] = time;
  }

  /** If two calls share a slot, the earlier one learns of its stop only from the message. */
  setStop(call: number, stop: Stop): void {
    this.#values[call % SLOTS] = call * STOPS.length + STOPS.indexOf(stop);
  }

  /** Calls are numbered from 1. */
  stopOf(call: number, now: number): Stop | undefined {
    const index = this.#values[call % SLOTS]! - call * STOPS.length;
    // A negative index would be looked up as a string, which is slow.
    const stop = index >= 0 ? STOPS[index] : undefined;
    return stop ?? (this.isLeaseEnding(now) ? "lease" : undefined);
  }

  isLeaseEnding(now: number): boolean {
    return now >= this.#values[SLOTS]!;
  }
}
