// Performs the orders of a permit's state machine, on the background thread.
import { onFinished, onStarted, TIMED_OUT, track } from "../base/deadlines";
import { pick } from "../base/json";
import { ABORTED, Signal } from "../base/signal";
import { decodeError, encodeError } from "../base/thread-messages";
import type { Charge, Fitted, Grant, JobView, PackedReport, Post } from "../base/thread-messages";
import { now } from "../base/time";
import type { Wait } from "../cluster/long-waits";
import { scheduleRenewal, USABLE_SHARE } from "../cluster/renewals";
import type { Cluster } from "../cluster/shared";
import { ApiError, messageOf, QuotaTimeout, Unavailable } from "../errors";
import { type ApiResponse, bodyOf, isSuccess, rejection } from "../http/api-response";
import type { Batcher, PostOptions } from "../http/batch";
import { ELECTION_MS, FAILOVER_MS, RESPONSE_MS } from "../http/retries";
import type { Explanation } from "../http/watch";
import { ENDED_CODES, PermitMachine, type Problem, type State } from "./permit-machine";
import type { Fail, Loss, Order, Warning } from "./permit-orders";
import type { PermitRequests } from "./permit-requests";
import { SharedTime } from "./shared-time";

const HEARTBEAT_RESPONSE_MS_MIN = 500;
const LOSSES: Record<Loss, string> = {
  unrenewed: "its lease could not be renewed",
  cancelled: "its job was cancelled",
  ended: "its job has ended",
  replaced: "the cluster was replaced",
};

/** The application's side of a held permit. */
export type Holder = (event: "lost" | "unrenewed", message: string) => void;

/** A caller that waits for `grant` or `ready`. */
interface Turn {
  waiting: Wait;
  onQueued: (() => void) | undefined;
  resolve(grant: Grant | undefined): void;
  reject(error: unknown): void;
}

const timerAt = (time: number, callback: () => void) =>
  setTimeout(callback, Math.max(0, Math.ceil(time - now())));

export class PermitDriver {
  /** Whether the cluster has accepted any submission. */
  wasAccepted = false;
  readonly #cluster: Cluster;
  readonly #requests: PermitRequests;
  readonly #holder: Holder;
  readonly #leaseMs: number;
  readonly #machine: PermitMachine;
  // What a change of this state cancels.
  #state: State = "idle";
  #request: Signal | undefined;
  #watch: Signal | undefined;
  #timer: NodeJS.Timeout | undefined;
  #heartbeatPause: NodeJS.Timeout | undefined;
  #cancelRenewal: (() => void) | undefined;
  // The wait.
  #turn!: Turn;
  #fitted: Fitted | undefined;
  // The attempt.
  #tenant: string | undefined;
  /** Set while the work may run. */
  #usableUntil: SharedTime | undefined;
  /** Set from the end of the work until its completion has arrived. */
  #report: PackedReport | undefined;
  // The release.
  #onEnd: ((warning?: string) => void) | undefined;
  #warning: string | undefined;

  constructor(cluster: Cluster, requests: PermitRequests, holder: Holder) {
    this.#cluster = cluster;
    this.#requests = requests;
    this.#holder = holder;
    const leaseMs = (this.#leaseMs = requests.demand.leaseS * 1000);
    const failOpen = cluster.outage !== undefined;
    this.#machine = new PermitMachine({ leaseMs, usableMs: leaseMs * USABLE_SHARE, failOpen });
  }

  get hasJob(): boolean {
    return this.#machine.hasJob;
  }

  /** Without `onQueued`, the job must not queue. After a rejection, the caller must leave or retry. */
  acquire(signal: Signal, waiting: Wait, onQueued: (() => void) | undefined): Promise<Grant> {
    return new Promise<Grant | undefined>((resolve, reject) => {
      signal.throwIfAborted();
      signal.onAbort(reject);
      this.#turn = { waiting, onQueued, resolve, reject };
      this.#apply(this.#machine.acquire(now(), this.#requests.demand.deadline, Boolean(onQueued)));
    }) as Promise<Grant>;
  }

  /** Reports a throttle, even if `signal` is aborted. */
  requeue(report: PackedReport, delayMs: number, signal: Signal, waiting: Wait): Promise<unknown> {
    return new Promise((resolve, reject) => {
      signal.onAbort(reject);
      this.#turn = { waiting, onQueued: undefined, resolve, reject };
      this.#report = report;
      this.#apply(this.#machine.requeue(now(), delayMs));
    });
  }

  failOpen(): void {
    this.#apply(this.#machine.failOpen());
  }

  /** Without a report, no work has begun since the last one. The process waits for `onEnd`. */
  release(report: PackedReport | undefined, onEnd: (warning?: string) => void): void {
    this.#report ??= report;
    this.#onEnd = onEnd;
    onStarted();
    this.#apply(this.#machine.release(this.#report !== undefined));
  }

  /** Tells the work to stop, once. */
  lose(reason: string): void {
    if (!this.#usableUntil) return;
    this.#usableUntil.set(0);
    this.#usableUntil = undefined;
    this.#holder("lost", reason);
  }

  /** `cause` is the response or error that the orders may refer to. */
  #apply(orders: Order[], cause?: unknown): void {
    if (this.#state !== this.#machine.state) this.#leaveState();
    for (const order of orders) this.#perform(order, cause);
  }

  #leaveState(): void {
    this.#state = this.#machine.state;
    this.#request?.abort(ABORTED);
    this.#watch?.abort(ABORTED);
    this.#cancelRenewal?.();
    clearTimeout(this.#timer);
    clearTimeout(this.#heartbeatPause);
    this.#request = this.#watch = this.#cancelRenewal = undefined;
    this.#timer = this.#heartbeatPause = this.#usableUntil = undefined;
  }

  #perform(order: Order, cause: unknown): void {
    const requests = this.#requests;
    switch (order.type) {
      case "submit":
        requests.newSubmission(order.queueTimeoutS);
        // A free quota grants a permit even if the timeout is too short to reach the leader.
        return this.#submit(FAILOVER_MS);
      case "resubmit":
        return this.#submit(ELECTION_MS);
      case "confirm": {
        const options = { follows: requests.delivery };
        return this.#send(this.#cluster.releases, requests.confirmation(order.attempt), options);
      }
      case "heartbeat":
        return this.#renew(order.attempt, order.afterMs);
      case "complete":
        return this.#complete(order.attempt);
      case "withdraw":
        if (!requests.mayBeApplied) return this.#onResponse({} as JobView, now());
        return this.#send(this.#cluster.releases, requests.withdrawal(), this.#persistent());
      case "abandon":
        if (!requests.mayBeApplied) return;
        return track(this.#cluster.releases.send(requests.withdrawal(), this.#persistent()));
      case "watch":
        return this.#watchStart(order.until);
      case "sleep":
        return this.#wakeAt(order.until);
      case "renew":
        this.#cancelRenewal = scheduleRenewal(this.#onRenewalDue, order.since, this.#leaseMs);
        return;
      case "grant":
        return this.#grant(order.job, order.usableUntil);
      case "extend":
        clearTimeout(this.#timer);
        return this.#usableUntil?.set(order.usableUntil);
      case "lose":
        return this.lose(LOSSES[order.reason]);
      case "ready":
        return this.#turn.resolve(undefined);
      case "fail":
        return this.#turn.reject(this.#error(order, cause));
      case "warn":
        return this.#warn(order.reason, cause);
      case "end":
        this.#onEnd?.(this.#warning);
        return onFinished();
    }
  }

  #submit(leastMs: number): void {
    const { submission, delivery, demand } = this.#requests;
    this.#send(this.#cluster.calls, submission!, { began: this.#turn.waiting.began, delivery });
    // A call that does not wait still has the whole unavailable timeout to find the leader.
    if (!demand.waits || this.#machine.givesUpAt === Infinity) return;
    clearTimeout(this.#timer);
    this.#timer = timerAt(Math.max(this.#machine.givesUpAt, now() + leastMs), () =>
      this.#onError(this.#cluster.isFailing ? this.#cluster.unavailable() : TIMED_OUT),
    );
  }

  #watchStart(until: number): void {
    const { id, demand } = this.#requests;
    const { waiting, onQueued } = this.#turn;
    const signal = (this.#watch = new Signal());
    const advice = until < Infinity ? demand.estimate?.advice : undefined;
    const explain = ({ message, retry_after_ms, times_out, cost_max_too_high }: Explanation) => {
      if (cost_max_too_high) message += `; ${advice}`;
      this.#apply(this.#machine.explanation(message, retry_after_ms, times_out));
    };
    onQueued?.();
    this.#wakeAt(until);
    const watched = this.#cluster.watch().wait(id, "start", signal, advice ? explain : undefined);
    waiting.queued(id, watched).then(
      (job) => {
        if (signal.reason) return;
        this.#apply(this.#machine.report(now(), this.#isOrphan ? undefined : job));
      },
      (error) => {
        if (!signal.reason) this.#apply(this.#machine.watchError(this.#problem(error)), error);
      },
    );
  }

  #wakeAt(time: number): void {
    clearTimeout(this.#timer);
    if (time === Infinity) return;
    // A timer can be a millisecond early.
    this.#timer = timerAt(time, () =>
      this.#apply(this.#machine.wake(Math.max(now(), time), this.#cluster.isFailing)),
    );
  }

  #grant({ start_index: token, tenant }: JobView, usableUntil: number): void {
    const { page, slot } = (this.#usableUntil = new SharedTime(usableUntil));
    const { id } = this.#requests;
    this.#tenant = tenant;
    this.#turn.resolve([id, token?.index, token?.ordinal, page, slot, this.#fitted, tenant]);
  }

  readonly #onRenewalDue = () => this.#apply(this.#machine.renewalDue());

  #renew(attempt: number | undefined, afterMs: number | undefined): void {
    // A lease can only run out while a heartbeat is due, so most permits need no timer.
    if (this.#usableUntil) this.#wakeAt(this.#usableUntil.time);
    const send = () => {
      // Leaves time to try other nodes if the leader is frozen.
      const responseMs = Math.max(this.#leaseMs / 6, HEARTBEAT_RESPONSE_MS_MIN);
      const batcher = this.#cluster.renewals(Math.min(responseMs, RESPONSE_MS));
      const options = { limitMs: this.#leaseMs / 3, follows: this.#requests.delivery };
      this.#send(batcher, this.#requests.heartbeat(attempt), options);
    };
    if (afterMs) this.#heartbeatPause = setTimeout(send, afterMs);
    else send();
  }

  #complete(attempt: number): void {
    const report = this.#report!;
    const post = this.#requests.completion(attempt, report);
    // A caller that waits for its next attempt gets the usual timeout.
    const options = this.#onEnd ? this.#persistent() : { follows: this.#requests.delivery };
    this.#send(this.#cluster.releases, post, options, (response, proceed) => {
      const body = response.body as (JobView & { code?: unknown }) | undefined;
      if (!isSuccess(response) && !ENDED_CODES.includes(body?.code)) return proceed();
      this.#report = undefined;
      body?.warnings?.forEach((warning) => this.#log(warning));
      if (typeof report === "string" || !report.charges?.length) return proceed();
      // They follow the completion, which may register their usage ID.
      void Promise.allSettled(report.charges.map((it) => this.#charge(it))).then((results) => {
        const failed = results.find((it) => it.status === "rejected");
        const problem = "cannot charge a batch or background call until it is read again";
        if (failed) this.#log(`${problem}: ${messageOf(failed.reason)}`);
        proceed();
      });
    });
  }

  async #charge(charge: Charge): Promise<void> {
    try {
      const post = this.#requests.charge(charge, this.#tenant);
      bodyOf(await this.#cluster.releases.send(post, this.#persistent()));
    } catch (error) {
      const isConflict = error instanceof ApiError && error.code === "id_conflict";
      if (!isConflict || charge.if_known) throw error;
      // Another tenant started the work, and pays for it.
      await this.#charge({ ...charge, if_known: true });
    }
  }

  /** The requests that end a job keep trying for as long as its lease may last. */
  #persistent(): PostOptions {
    return { persistMs: this.#leaseMs, follows: this.#requests.delivery };
  }

  /** Gives the machine the result, once `intercept` lets it proceed. */
  #send(
    batcher: Batcher,
    post: Post,
    options: PostOptions,
    intercept?: (response: ApiResponse, proceed: () => void) => void,
  ): void {
    const signal = (options.signal = this.#request = new Signal());
    const receive = ({ status, body, sentAt }: ApiResponse) => {
      if (signal.reason) return;
      if (isSuccess({ status, body, sentAt })) return this.#onResponse(body as JobView, sentAt);
      this.#onError(decodeError(rejection(status, body)), pick(body, "job") as JobView | undefined);
    };
    batcher.add(
      post,
      options,
      intercept ? (response) => intercept(response, () => receive(response)) : receive,
      (error) => {
        if (!signal.reason) this.#onError(error);
      },
    );
  }

  #onResponse(job: JobView, sentAt: number): void {
    if (this.#state === "submitting") {
      this.wasAccepted = true;
      this.#fitted = job.fitted ?? this.#fitted;
    }
    this.#apply(this.#machine.response(now(), job, sentAt), job);
  }

  #onError(error: unknown, job?: JobView): void {
    this.#apply(this.#machine.error(now(), this.#problem(error, job)), error);
  }

  get #isOrphan(): boolean {
    return this.#cluster.isReplaced(this.#requests.delivery?.epoch);
  }

  #problem(error: unknown, job?: JobView): Problem {
    if (this.#isOrphan) return { kind: "replaced" };
    if (error instanceof Unavailable) return { kind: "unavailable" };
    if (error instanceof QuotaTimeout) return { kind: "limited" };
    if (!(error instanceof ApiError)) return { kind: "rejected" };
    const { status, code } = error;
    if (code === "deadlock") return { kind: "limited" };
    return { kind: "rejected", status, code, job, outageAt: this.#cluster.failedAt };
  }

  #error({ reason, message, retryAfterMs }: Fail, cause: unknown): unknown {
    if (reason === "timeout") return message ? new QuotaTimeout(message, retryAfterMs) : TIMED_OUT;
    if (reason === "ended") {
      const { reason = "cancelled" } = (cause ?? {}) as Partial<JobView>;
      const what = reason === "cancelled" ? reason : `aborted (${reason})`;
      return new ApiError(
        409,
        "final",
        `permit "${this.#requests.id}" was ${what} while it waited`,
      );
    }
    if (!(cause instanceof QuotaTimeout) || !(message ?? retryAfterMs)) return cause;
    return decodeError({ ...encodeError(cause), message: message ?? cause.message, retryAfterMs });
  }

  #warn(reason: Warning, cause: unknown): void {
    const work = `work under quota "${this.#requests.demand.quota}"`;
    const failingOpen = `failing open, so ${work} goes on although`;
    switch (reason) {
      case "expired_waiting":
        return this.#log("its lease expired while it waited; queueing again");
      case "unreleased":
        return this.#log(messageOf(cause));
      case "unrenewed":
        return this.#holder("unrenewed", `cannot renew the lease of ${work}: ${messageOf(cause)}`);
      case "failing_open":
        return this.#holder("unrenewed", `${failingOpen} ${LOSSES.unrenewed}`);
      case "expired_in_outage":
        return this.#holder("unrenewed", `${failingOpen} its lease expired during an outage`);
    }
  }

  /** The warning goes to the logger of the call that waits, or of the release. */
  #log(message: string): void {
    if (!this.#onEnd) this.#turn.waiting.warn(`permit ${this.#requests.id}: ${message}`);
    else this.#warning = this.#warning ? `${this.#warning}; ${message}` : message;
  }
}
