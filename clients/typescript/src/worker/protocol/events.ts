// What a driver gives the worker's state machine. Times are in milliseconds.
import type { Offer, Result } from "../../base/handler-messages";

export interface MachineSettings {
  /** Those that have a handler. If there is none, the worker takes any. */
  events: ReadonlySet<string | undefined>;
  graceMs: number;
  drainTimeoutMs: number;
  requeue: boolean;
  /** For how long after their start the results of jobs that began together wait to share a commit. */
  lingerMs: number;
  /** Whether a handler can be ended without ending the process. */
  canKill: boolean;
}

/** What the handlers can take now. A width counts the jobs that are on their way to a handler. */
export interface Room {
  /** The width up to which offers are confirmed. */
  offers: number;
  /** The width up to which completions ask for the next job. */
  nextJobs: number;
  isBusy?: boolean;
  /** Whether it is about to be known, so that results should wait for it. */
  isProbing?: boolean;
  /** For how long no handler has been able to run, if the worker is busy for that reason. */
  blockedMs?: number;
}

export interface Reference {
  job: string;
  attempt: number;
}

/** Someone reads this attempt, and has its output up to `offset`. */
export interface Follow extends Reference {
  offset: number;
}

export interface Completion
  extends Reference, Omit<Result, "spawned" | "isPermanent" | "isUncalled"> {
  requeue?: boolean;
  children?: number;
  take_next?: boolean;
  duration_us?: number;
}

/** How a handler has returned. */
export interface Ending {
  completion: Completion;
  /** Of the JSON of its value and description. */
  resultBytes: number;
  /** Whether the handler has noticed a stop. */
  isInterrupted?: boolean;
  /** Whether its error is one that a retry would not fix. */
  isPermanent?: boolean;
  /** Whether the end of a child process may have caused its failure. */
  suspectsChild?: boolean;
  /** Whether it was stopped before it was called. */
  isUncalled?: boolean;
}

export interface AttemptResult extends Reference {
  state?: string;
  error?: string;
  warnings?: string[];
}

export interface PollResponse {
  lease_ms: number;
  server_timeout_ms: number;
  launches: Offer[];
  started: AttemptResult[];
  completed: AttemptResult[];
  no_retry?: AttemptResult[];
  stop: (Reference & { reason: string })[];
  follow?: Follow[];
  traceparents?: Record<string, string>;
  places?: number;
  drain?: boolean;
  standby?: boolean;
}

export interface Rejection {
  status: number;
  code: string | undefined;
  cause: string;
}
