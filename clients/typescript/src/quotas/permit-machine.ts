// The protocol of one permit, without I/O: an event and the time go in, and orders come out.
//
//   idle ──► submitting ──► queued ──► confirming ──► refreshing ──► held ──► completing ──► ended
//              ▲   a state that is not needed is skipped    │                    │ requeue
//              └──────────── pausing ◄─── in doubt ─────────┘      idle ◄── backing_off
//
// A failure or a release leads through `withdrawing` if a job may be left. At most one request is
// open, and a change of state cancels it, the watch and all timers.
// clients/tests/transcripts/permit has each rule.
import type { JobView } from "../base/thread-messages";
import type { Fail, Loss, Order } from "./permit-orders";

export type State =
  | "idle"
  | "submitting"
  | "queued"
  | "confirming"
  | "refreshing"
  | "pausing"
  | "held"
  | "completing"
  | "backing_off"
  | "withdrawing"
  | "ended";

/** The least time between the submissions of a job that the watch cannot follow. */
const RESUBMIT_PAUSE_MS = 250;
const RENEWAL_PAUSE_MS_MAX = 1000;
/** Lets a short lease count as fresh after a slow round trip. */
const FRESH_SLACK_MS = 250;
/** A timeout may be this much late if the cluster, which counts whole seconds, then explains it. */
const ROUNDING_MS_MAX = 250;
/** How long to wait for that explanation. */
const EXPLANATION_MS = 1000;

export const ENDED_CODES: unknown[] = ["final", "stale_attempt", "unknown_job"];
/** The job was aborted because this process was paused or cut off. */
const ABSENCE_REASONS: unknown[] = ["lease_expired", "start_timeout"];
/** These responses to its first submission show that the cluster has not created the job. */
const REJECTION_STATUSES: unknown[] = [400, 401, 403, 404, 409];

export interface Settings {
  leaseMs: number;
  /** For how long after a renewal the work may run. It has the rest of the lease to stop. */
  usableMs: number;
  failOpen: boolean;
}

/** A request that has failed, after the transport's retries. */
export interface Problem {
  /** `limited` is the cluster's 429. `replaced` means that the job's cluster is gone. */
  kind: "rejected" | "limited" | "unavailable" | "replaced";
  status?: number;
  code?: string;
  job?: JobView;
  /** When any request of this client last failed to reach the cluster. */
  outageAt?: number;
}

/** A job that the cluster may have. */
interface OwnJob {
  mayQueue: boolean;
  isAccepted: boolean;
  submittedAt: number;
  /** When the last successful submission, confirmation or heartbeat was sent. */
  renewedAt: number;
  grantedAttempt: number | undefined;
  /** The watch's delay for a job that a limit has ended. A repeated submission gets only the cause. */
  reportedDelayMs: number | undefined;
}

const isFinal = ({ state }: JobView) => state === "complete" || state === "aborted";

export class PermitMachine {
  state: State = "idle";
  /** When the wait ends, and with it the transport's retries of a submission. */
  givesUpAt = Infinity;
  readonly #settings: Settings;
  #job: OwnJob | undefined;
  #isReleased = false;
  // The wait.
  #deadline = Infinity;
  #mayQueue = true;
  #mayReplace = true;
  #isNextTurnDue = false;
  #explanation: Pick<Fail, "message" | "retryAfterMs"> | undefined;
  #backoffMs = 0;
  // The attempt.
  #start!: JobView;
  #usableUntil = Infinity;
  #losses: Loss[] | undefined;
  #isFailingOpen = false;

  constructor(settings: Settings) {
    this.#settings = settings;
  }

  get hasJob(): boolean {
    return this.#job !== undefined;
  }

  // The caller's events.

  /** Begins a turn, which ends with `grant` or `fail`. Without `mayReplace`, it needs its first job. */
  acquire(now: number, deadline = Infinity, mayQueue = true, mayReplace = true): Order[] {
    this.#deadline = deadline;
    this.#mayQueue = mayQueue;
    this.#mayReplace = mayReplace;
    this.#explanation = undefined;
    if (this.state === "withdrawing") {
      // The job ends before another replaces it, so that only one pays the rates.
      this.#isNextTurnDue = true;
      return [];
    }
    if (!this.#job) return this.#submit(now);
    // The cluster's timeout no longer ends near the deadline.
    if (this.#job.grantedAttempt) this.givesUpAt = deadline;
    return this.#resubmit();
  }

  /** Reports an attempt that the vendor refused. It ends with `ready` or `fail`. */
  requeue(now: number, delayMs: number): Order[] {
    this.#backoffMs = delayMs;
    return this.state === "held" ? this.#complete() : this.#backOff(now);
  }

  /** Ends with `end`. Without `isUsed`, the work has not begun, even if a grant was on its way. */
  release(isUsed = true): Order[] {
    if (this.#isReleased) return [];
    this.#isReleased = true;
    // A withdrawal that overtook a completion would lose its backoff.
    if (this.state === "completing" || this.state === "withdrawing") return [];
    if (this.state === "held" && isUsed) return this.#complete();
    return this.#job ? this.#withdraw() : this.#end();
  }

  /** The caller goes on without a permit, because the cluster is unavailable. */
  failOpen(): Order[] {
    const hadJob = this.hasJob || this.state === "withdrawing";
    this.#forgetJob("idle");
    return hadJob ? [{ type: "abandon" }] : [];
  }

  // The cluster's events.

  /** The open request has succeeded. */
  response(now: number, job: JobView, sentAt: number): Order[] {
    if (this.state === "completing") return this.#completed(now, !isFinal(job));
    if (this.state === "withdrawing") return this.#withdrawn(now);
    const own = this.#own;
    own.renewedAt = sentAt;
    switch (this.state) {
      case "submitting":
        own.isAccepted = true;
        own.submittedAt = sentAt;
        own.reportedDelayMs = undefined;
        return this.#submitted(now, job);
      case "queued":
        return [{ type: "renew", since: sentAt }];
      case "confirming":
        return this.#started(now, { ...this.#start, ...job });
      case "refreshing":
        return this.#isFresh(now) && !job.cancel ? this.#grant() : this.#doubt(now);
      default:
        this.#isFailingOpen = false;
        return [
          ...this.#expire(now),
          ...(job.cancel ? this.#lose("cancelled") : []),
          ...this.#extend(this.#usableEnd),
          { type: "renew", since: sentAt },
        ];
    }
  }

  /** The open request has failed. */
  error(now: number, problem: Problem): Order[] {
    const { state } = this;
    const { kind, code, job } = problem;
    const hasEnded = ENDED_CODES.includes(code);
    if (state === "held") return this.#unrenewed(now, problem);
    if (state === "completing" || state === "withdrawing") {
      if (!hasEnded) return this.#unreported();
      if (state === "withdrawing") return this.#withdrawn(now);
      // The repeat of a throttled completion finds the job requeued by the first request.
      return this.#completed(now, job ? !isFinal(job) : code === "stale_attempt");
    }
    if (kind === "replaced") return this.#failWith(problem);
    // The watch reports an outage.
    if (state === "queued" && kind === "unavailable") return [this.#retryHeartbeat(undefined)];
    if (state === "queued" || state === "refreshing" || (state === "confirming" && hasEnded)) {
      return this.#doubt(now, code === "unknown_job");
    }
    return this.#failWith(problem);
  }

  /** The watch has reported the job, or does not know it. */
  report(now: number, job: JobView | undefined): Order[] {
    if (!job) return this.#doubt(now, true);
    if (!isFinal(job)) return this.#follow(now, job);
    this.#own.reportedDelayMs = job.retry_after_ms || undefined;
    return this.#resubmit();
  }

  /** The watch has said why the job waits. */
  explanation(message?: string, retryAfterMs?: number, timesOut = false): Order[] {
    this.#explanation = message ? { message, retryAfterMs } : undefined;
    return timesOut ? this.#timeOut() : [];
  }

  watchError(problem: Problem): Order[] {
    return this.#failWith(problem);
  }

  // The timers' events.

  renewalDue(): Order[] {
    const attempt = this.state === "held" ? this.#start.attempt : undefined;
    return [{ type: "heartbeat", attempt }];
  }

  /** The time of `watch` or `sleep` has come, or any time while the permit is held. */
  wake(now: number, isWatchFailing = false): Order[] {
    if (this.state === "held") return this.#expire(now);
    if (this.state === "backing_off") {
      this.state = "idle";
      return [{ type: "ready" }];
    }
    return this.state === "queued" && !isWatchFailing ? this.#timeOut() : this.#resubmit();
  }

  // Waiting.

  get #own(): OwnJob {
    return this.#job!;
  }

  #forgetJob(state: State): void {
    this.#job = undefined;
    this.state = state;
  }

  #submit(now: number): Order[] {
    this.state = "submitting";
    this.#job = {
      mayQueue: this.#mayQueue,
      isAccepted: false,
      submittedAt: -Infinity,
      renewedAt: -Infinity,
      grantedAttempt: undefined,
      reportedDelayMs: undefined,
    };
    const timeoutS = Math.max(0, Math.ceil((this.#deadline - now) / 1000));
    const isExplained = now + timeoutS * 1000 < this.#deadline + ROUNDING_MS_MAX;
    this.givesUpAt = this.#deadline + (isExplained ? EXPLANATION_MS : 0);
    return [{ type: "submit", queueTimeoutS: this.#mayQueue ? timeoutS : 0 }];
  }

  #resubmit(): Order[] {
    this.state = "submitting";
    return [{ type: "resubmit" }];
  }

  #submitted(now: number, job: JobView): Order[] {
    if (isFinal(job)) this.#job = undefined;
    if (isFinal(job) || job.cancel) {
      if (ABSENCE_REASONS.includes(job.reason) && this.#mayReplace && !job.cancel) {
        return [{ type: "warn", reason: "expired_waiting" }, ...this.#submit(now)];
      }
      return this.#fail({ type: "fail", reason: "ended" });
    }
    if (job.state === "starting" || job.state === "active") return this.#follow(now, job);
    if (now >= this.#deadline) return this.#timeOut();
    this.state = "queued";
    return [
      { type: "watch", until: this.givesUpAt },
      { type: "renew", since: this.#own.renewedAt },
    ];
  }

  #follow(now: number, job: JobView): Order[] {
    if (job.state !== "starting" || job.cancel) return this.#started(now, job);
    // A start that is not confirmed is refunded.
    this.#start = job;
    this.state = "confirming";
    return [{ type: "confirm", attempt: job.attempt }];
  }

  #started(now: number, job: JobView): Order[] {
    // A delayed report can be about the attempt that was given back.
    const isGivenBack = job.attempt === this.#own.grantedAttempt;
    if (job.state !== "active" || job.cancel || isGivenBack) return this.#doubt(now);
    this.#start = job;
    if (this.#isFresh(now)) return this.#grant();
    // A repeated submission would wait for a commit, and be as late again.
    this.state = "refreshing";
    return [{ type: "heartbeat", attempt: job.attempt }];
  }

  /** Whether the work would get enough of the lease. */
  #isFresh(now: number): boolean {
    const { leaseMs, usableMs } = this.#settings;
    return now < this.#own.renewedAt + Math.min(leaseMs / 2 + FRESH_SLACK_MS, usableMs);
  }

  /** Repeats the submission to learn the job's state. That would create a forgotten job again. */
  #doubt(now: number, isForgotten = false): Order[] {
    if (isForgotten && !this.#mayReplace) {
      this.#job = undefined;
      return this.#fail({ type: "fail", reason: "ended" });
    }
    const until = this.#own.submittedAt + RESUBMIT_PAUSE_MS;
    if (now >= until) return this.#resubmit();
    this.state = "pausing";
    return [{ type: "sleep", until }];
  }

  #timeOut(): Order[] {
    return this.#fail({ type: "fail", reason: "timeout", ...this.#explanation });
  }

  #failWith({ kind, status }: Problem): Order[] {
    const { isAccepted, reportedDelayMs } = this.#own;
    const failure: Fail = { type: "fail", reason: "error" };
    const isNotCreated = REJECTION_STATUSES.includes(status) && !isAccepted;
    if (kind === "rejected" && !isNotCreated) return this.#fail(failure);
    this.#forgetJob("idle");
    // Waiting for the withdrawal would only delay the error.
    if (kind === "unavailable") return [{ type: "abandon" }, failure];
    if (kind !== "limited") return [failure];
    // The cluster has ended the job, or made none.
    return [{ ...failure, ...(this.#explanation ?? { retryAfterMs: reportedDelayMs }) }];
  }

  #fail(failure: Fail): Order[] {
    if (this.#job) return [...this.#withdraw(), failure];
    this.state = "idle";
    return [failure];
  }

  // Holding.

  #grant(): Order[] {
    this.state = "held";
    this.#own.grantedAttempt = this.#start.attempt;
    this.#usableUntil = this.#usableEnd;
    this.#losses = undefined;
    this.#isFailingOpen = false;
    return [
      { type: "grant", job: this.#start, usableUntil: this.#usableUntil },
      { type: "renew", since: this.#own.renewedAt },
    ];
  }

  /** With `failOpen`, only a response can stop the work. */
  get #usableEnd(): number {
    return this.#settings.failOpen ? Infinity : this.#own.renewedAt + this.#settings.usableMs;
  }

  #extend(usableUntil: number): Order[] {
    if (usableUntil === this.#usableUntil || this.#losses?.includes("unrenewed")) return [];
    this.#usableUntil = usableUntil;
    return [{ type: "extend", usableUntil }];
  }

  #expire(now: number): Order[] {
    return now >= this.#usableUntil ? this.#lose("unrenewed") : [];
  }

  /** A loss is final. Renewals go on while there is a job, because the work still uses its slot. */
  #lose(reason: Loss): Order[] {
    if (this.#losses?.includes(reason)) return [];
    (this.#losses ??= []).push(reason);
    return [{ type: "lose", reason }];
  }

  #unrenewed(now: number, problem: Problem): Order[] {
    if (problem.kind === "replaced") return this.#lose("replaced");
    if (ENDED_CODES.includes(problem.code)) {
      if (this.#isExcused(problem)) return [{ type: "warn", reason: "expired_in_outage" }];
      return this.#lose("ended");
    }
    const retry = this.#retryHeartbeat(this.#start.attempt);
    if (problem.kind === "unavailable" && this.#settings.failOpen) {
      if (this.#isFailingOpen) return [retry];
      this.#isFailingOpen = true;
      return [{ type: "warn", reason: "failing_open" }, retry];
    }
    // A rejection is no outage, so the lease counts even with `failOpen`.
    const orders = this.#extend(this.#own.renewedAt + this.#settings.usableMs);
    return [...orders, ...this.#expire(now), { type: "warn", reason: "unrenewed" }, retry];
  }

  /** Whether only an outage has ended the job, and the client fails open. */
  #isExcused({ code, job, outageAt = -Infinity }: Problem): boolean {
    // After a long outage, the cluster may have forgotten the expired job.
    const hasExpired = code === "unknown_job" || job?.reason === "lease_expired";
    const hadOutage = outageAt >= this.#own.renewedAt;
    return this.#settings.failOpen && hadOutage && hasExpired && !job?.cancel;
  }

  #retryHeartbeat(attempt: number | undefined): Order {
    const afterMs = Math.min(RENEWAL_PAUSE_MS_MAX, this.#settings.leaseMs / 10);
    return { type: "heartbeat", attempt, afterMs };
  }

  // Ending.

  #complete(): Order[] {
    this.state = "completing";
    return [{ type: "complete", attempt: this.#start.attempt }];
  }

  /** A throttle requeues the job, which then `goesOn` to its next attempt. */
  #completed(now: number, goesOn: boolean): Order[] {
    if (this.#isReleased) return goesOn ? this.#withdraw() : this.#end();
    // The cluster is not backing off for this refusal, or may not be.
    if (!goesOn) return this.#backOff(now);
    this.state = "idle";
    if (this.#own.mayQueue) return [{ type: "ready" }];
    // Its queue timeout is 0, so the wait takes a new job.
    this.#job = undefined;
    return [{ type: "abandon" }, { type: "ready" }];
  }

  #backOff(now: number): Order[] {
    this.#forgetJob("backing_off");
    return [{ type: "sleep", until: now + this.#backoffMs }];
  }

  #withdraw(): Order[] {
    this.#forgetJob("withdrawing");
    return [{ type: "withdraw" }];
  }

  #withdrawn(now: number): Order[] {
    if (this.#isReleased) return this.#end();
    return this.#takeNextTurn() ? this.#submit(now) : [];
  }

  /** A completion or withdrawal has failed. Unless it is repeated, the job's lease expires. */
  #unreported(): Order[] {
    const warning: Order = { type: "warn", reason: "unreleased" };
    const failure: Order = { type: "fail", reason: "error" };
    if (this.#isReleased) return [warning, ...this.#end()];
    if (this.state === "withdrawing") return [this.#takeNextTurn() ? failure : warning];
    // The release repeats it.
    this.state = "held";
    return [failure];
  }

  /** Ends a withdrawal, and returns whether a turn has waited for that. */
  #takeNextTurn(): boolean {
    const isDue = this.#isNextTurnDue;
    this.#isNextTurnDue = false;
    this.state = "idle";
    return isDue;
  }

  #end(): Order[] {
    this.#forgetJob("ended");
    return [{ type: "end" }];
  }
}
