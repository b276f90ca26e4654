// What the permit's state machine asks of its driver. Times are on the driver's monotonic clock.
import type { JobView } from "../base/thread-messages";

export type Loss = "unrenewed" | "cancelled" | "ended" | "replaced";

export type Warning =
  "expired_waiting" | "unrenewed" | "failing_open" | "expired_in_outage" | "unreleased";

/** Ends the wait with the event's own error, because of the job's end, or with a timeout. */
export interface Fail {
  type: "fail";
  reason: "error" | "ended" | "timeout";
  /** Replaces the cause that the error names. */
  message?: string;
  retryAfterMs?: number;
}

export type Order =
  // Submits a job with a new ID.
  | { type: "submit"; queueTimeoutS: number }
  // Repeats the submission, which renews the lease and returns the job's state.
  | { type: "resubmit" }
  | { type: "confirm"; attempt: number }
  | { type: "heartbeat"; attempt: number | undefined; afterMs?: number }
  | { type: "complete"; attempt: number }
  // Ends a job whose current attempt no one executes, and returns its cost.
  | { type: "withdraw" }
  // Withdraws the job in the background. No event follows.
  | { type: "abandon" }
  // Watches the job's start, and wakes the machine if it has not been reported in time.
  | { type: "watch"; until: number }
  | { type: "sleep"; until: number }
  // Asks for `renewalDue` at most a third of the lease after the last renewal.
  | { type: "renew"; since: number }
  | { type: "grant"; job: JobView; usableUntil: number }
  // Changes the time at which the work must stop.
  | { type: "extend"; usableUntil: number }
  // Tells the work to stop.
  | { type: "lose"; reason: Loss }
  // Ends a requeue. The caller acquires the permit again when it is its turn.
  | { type: "ready" }
  | Fail
  | { type: "warn"; reason: Warning }
  // The release is over.
  | { type: "end" };
