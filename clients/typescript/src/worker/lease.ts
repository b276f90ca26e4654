// The life of a permit: a job that the caller executes.
//
//   launch ──► wait ──► held ──► completed
//               ▲         │
//               └─────────┘ throttled
import { randomUUID } from "node:crypto";
import { setTimeout as sleep } from "node:timers/promises";
import { ApiError, messageOf, QueueFull, QuotaTimeout, Unavailable } from "../errors";
import { BILLING_FORMAT, decodeError } from "../protocol";
import type { Cost, Grant, JobView, PermitDemand, PresetCost, Report } from "../protocol";
import { now } from "../time";
import { bodyOf, rejection } from "./answer";
import type { Delivery } from "./batcher";
import type { Cluster } from "./cluster";
import { Completion } from "./completion";
import { groupOf } from "./line";
import { EarlyTimeout, TimeoutChecks } from "./early-timeout";
import type { Wait } from "./long-waits";
import { type Holder, Renewal } from "./renewal";
import { Reservation } from "./reservation";
import { FAILOVER_MS } from "./retry";
import type { Signal } from "./signal";
import { briefly, TIMED_OUT, track, until, WITHDRAWAL_WAIT_MS } from "./tasks";
import { budgetUnits, checkUnits, counted, fit, isCostError } from "./units";

/** A timeout may be this much late if the cluster, which counts whole seconds, then explains it. */
const ROUNDING_MS_MAX = 250;
/** How long to wait for that explanation. */
const EXPLANATION_MS = 1000;
const RELAUNCH_PAUSE_MS = 250;
/** How long a caller waits for its release, which then goes on in the background. */
const RELEASE_WAIT_MS = 3000;
const RELEASE_PENDING = "the cluster has not responded yet; retrying";
const UNEXPLAINED_REASONS = ["cancelled", "lease_expired"];
/** What the launches of all permits share, as JSON without the braces. */
const PERMIT_FIELDS = JSON.stringify({
  executor: "caller",
  confirm: true,
  // No one would run a retry that the job inherits from the cluster's settings.
  limits: [{ type: "retry", amount: 0, duration: 0 }],
}).slice(1, -1);

/** One job. Every repeat of its launch must have the same body. */
interface Launch {
  delivery: Delivery;
  wasQueued?: boolean;
  id: string;
  body: string;
  renewal: Renewal;
  completion: Completion;
  timeoutChecks: TimeoutChecks | undefined;
  /** When to give up, if the cluster should report the timeout before that. */
  explainedBy?: number;
  warnings?: string[];
  mayQueue: boolean;
  /** The job as it was granted. */
  job?: JobView;
}

interface FittedCost {
  cost?: Cost;
  costMax?: Cost;
  warnings?: string[];
}

export class Lease {
  readonly #cluster: Cluster;
  readonly #demand: PermitDemand;
  readonly #holder: Holder;
  readonly #reservation: Reservation | undefined;
  /** Set by `acquire` and `requeue`, with which every wait begins. */
  #waiting!: Wait;
  #launch: Launch | undefined;

  constructor(cluster: Cluster, demand: PermitDemand, holder: Holder) {
    this.#cluster = cluster;
    this.#demand = demand;
    this.#holder = holder;
    this.#reservation = demand.estimate && new Reservation(demand.quota, demand.estimate);
  }

  acquire(signal: Signal, waiting: Wait): Promise<Grant> {
    this.#waiting = waiting;
    return this.#orWithdraw(signal, () => this.#enter(signal, now()));
  }

  /** Waits with a new job. */
  #enter(signal: Signal, began: number): Promise<Grant> {
    const { quota, deadline, waits, borrows } = this.#demand;
    if (!waits) return this.#wait(signal, began, false);
    const wait = (onQueued?: () => void) => this.#wait(signal, began, Boolean(onQueued), onQueued);
    const free = this.#reservation?.freeUnits.join() ?? "";
    const group = groupOf(borrows ? `borrower ${borrows} ${free}` : `permit ${free}`, this.#demand);
    return this.#cluster.line(quota).run(group, signal, deadline, wait);
  }

  /** Reports a throttle, which returns the job to its place in the queue, and waits again. */
  async requeue(report: Report, signal: Signal, waiting: Wait): Promise<Grant> {
    this.#waiting = waiting;
    const began = now();
    try {
      return await this.#orWithdraw(signal, async () => {
        const launch = this.#launch;
        if (launch?.job) {
          launch.renewal.requeue();
          // Not abortable, or a withdrawal could overtake it and lose the backoff.
          const { completion, job } = launch;
          const completed = this.#fitted(report).then((it) => completion.complete(job, it));
          if (!(await briefly(completed, true))) this.#forget();
          else if (!launch.mayQueue && this.#demand.waits) {
            // Its queue timeout is 0, so the wait takes a new job.
            this.#forget();
            track(completed.then(() => completion.withdraw()));
          }
        }
        if (now() >= this.#demand.deadline) throw TIMED_OUT;
        return this.#launch ? this.#wait(signal, began, true) : this.#enter(signal, began);
      });
    } catch (error) {
      const backoffMs = Math.ceil(began + (report.throttledMs ?? 0) - now());
      if (!(error instanceof QuotaTimeout) || backoffMs <= 0) throw error;
      throw new QuotaTimeout(error.message, backoffMs);
    }
  }

  covers(cluster: Cluster, quota: string): boolean {
    return quota === this.#demand.quota && cluster.sharesUrl(this.#cluster);
  }

  lose(reason: string): void {
    this.#launch?.renewal.lose(reason);
  }

  /** Returns a warning if the cluster did not accept the whole report. */
  release(report: Report): Promise<string | undefined> | undefined {
    const { job, completion } = this.#forget() ?? {};
    if (!job || !completion) return undefined;
    const end = async () => {
      try {
        const fitted = this.#demand.estimate ? await this.#fitted(report) : report;
        if (await completion.complete(job, fitted)) await completion.withdraw();
        const charges = report.actualCost?.charges;
        if (charges) return await completion.charge(charges, this.#demand.tenant);
        return this.#demand.estimate ? undefined : completion.warning;
      } catch (error) {
        return messageOf(error);
      }
    };
    const waitMs = this.#cluster.outage?.isConfirmed ? 0 : RELEASE_WAIT_MS;
    return briefly<string | undefined>(end(), RELEASE_PENDING, waitMs).then((warning) =>
      // A commit that is only slow still frees the slot.
      warning === RELEASE_PENDING && !this.#cluster.isFailing ? undefined : warning,
    );
  }

  async #fitted(report: Report): Promise<Report> {
    const { quota, estimate } = this.#demand;
    let actualCost = report.actualCost ?? (estimate && { ...estimate, isUnknown: true });
    if (actualCost?.isUnknown) actualCost = this.#reservation?.atLeastHeld(actualCost);
    if (!actualCost || Object.keys(actualCost.units).length === 0) return report;
    const adjust = counted.bind(undefined, actualCost);
    const definition = await this.#cluster.definitions.current(quota, actualCost, adjust);
    return { ...report, actualCost, cost: definition ? adjust(definition) : actualCost.units };
  }

  #forget(): Launch | undefined {
    const launch = this.#launch;
    this.#launch = undefined;
    launch?.renewal.stop();
    return launch;
  }

  /** Leaves the queue if `wait` fails. */
  async #orWithdraw(signal: Signal, wait: () => Promise<Grant>): Promise<Grant> {
    try {
      const grant = await wait();
      signal.throwIfAborted();
      return grant;
    } catch (error) {
      const launch = this.#forget();
      // A job that was cancelled as it started still has its slot.
      const isRefused =
        error instanceof ApiError
          ? error.code !== "final"
          : error instanceof QuotaTimeout && !(error instanceof EarlyTimeout);
      if (error instanceof QuotaTimeout) {
        error.message = `quota "${this.#demand.quota}" granted no permit: ${error.message}`;
      }
      let isAnswered = !launch;
      if ((launch?.delivery.wasSent || launch?.delivery.batch) && !isRefused) {
        const withdrawn = launch.completion.withdraw().then(
          () => true,
          () => false,
        );
        if (error instanceof Unavailable) track(withdrawn);
        else isAnswered = await briefly(withdrawn, false, WITHDRAWAL_WAIT_MS);
      }
      const { quota } = this.#demand;
      const wasAccepted = Boolean(launch?.wasQueued || launch?.job);
      const cause =
        error === TIMED_OUT ? this.#cluster.timeoutError(quota, isAnswered, wasAccepted) : error;
      throw launch?.timeoutChecks ? launch.timeoutChecks.explained(quota, cause) : cause;
    }
  }

  async #wait(
    signal: Signal,
    began: number,
    mayQueue: boolean,
    onQueued?: () => void,
  ): Promise<Grant> {
    const { quota, estimate } = this.#demand;
    for (let hasRefitted = false; ;) {
      const launch = (this.#launch ??= this.#prepare(
        mayQueue,
        estimate && (await this.#fit(estimate, hasRefitted)),
      ));
      let job;
      try {
        job = await this.#poll(launch, signal, began, onQueued);
      } catch (error) {
        // `Line.run` may retry, which needs a new job.
        if (error instanceof (mayQueue ? QueueFull : QuotaTimeout)) this.#forget();
        if (this.#reservation?.lower(error)) {
          this.#forget();
          continue;
        }
        if (!estimate || hasRefitted || !isCostError(error)) throw error;
        hasRefitted = true;
        this.#forget();
        await this.#cluster.definitions.read(quota, signal);
        continue;
      }
      if (job.reason === "lease_expired" || job.state === "complete") {
        // This process was paused or cut off while it waited, or the job was not requeued.
        this.#forget();
      } else if (job.ended_at || job.cancel) {
        const { reason = "cancelled" } = job;
        const what = reason === "cancelled" ? reason : `aborted (${reason})`;
        throw new ApiError(409, "final", `permit "${job.id}" was ${what} while it waited`);
      } else if (job.state === "active" && job.attempt === launch.job?.attempt) {
        // The throttled completion has not arrived yet.
        await sleep(RELAUNCH_PAUSE_MS);
      } else if (job.state === "active" && launch.renewal.isFresh) {
        launch.job = job;
        const validUntil = launch.renewal.hold(job.attempt, this.#holder);
        const token = job.start_index;
        const { format } = this.#cluster;
        return [job.id, token && [token.index, token.ordinal], validUntil, launch.warnings, format];
      }
    }
  }

  /** Sends the launch or repeats it, and waits until the job has started or ended. */
  async #poll(
    launch: Launch,
    signal: Signal,
    began: number,
    onQueued?: () => void,
  ): Promise<JobView> {
    const { waits } = this.#demand;
    const deadline = (launch.job ? undefined : launch.explainedBy) ?? this.#demand.deadline;
    for (let retryAfterMs: number | undefined; ;) {
      if (waits && launch.delivery.wasSent && now() >= deadline) throw TIMED_OUT;
      // A free quota grants a permit even if the timeout is too short to reach the leader.
      const end = launch.delivery.wasSent ? deadline : Math.max(deadline, now() + FAILOVER_MS);
      const post = { path: "/v1/jobs", body: launch.body, traceparent: this.#demand.traceparent };
      const answer = await until(waits ? end : Infinity, signal, (signal) =>
        this.#cluster.calls.send(post, { signal, began, delivery: launch.delivery }),
      );
      if (answer.status === 429 && retryAfterMs) {
        throw decodeError({ ...rejection(answer.status, answer.body), retryAfterMs });
      }
      const launched = bodyOf<JobView>(answer);
      launch.renewal.renewed(answer.sentAt);
      if (launched.state !== "queued" && launched.state !== "delayed") return launched;
      launch.wasQueued = true;
      onQueued?.();
      const watched = until(deadline, signal, (signal) => this.#watch(launch, signal));
      const job = await this.#waiting.queued(launch.id, watched);
      this.#cluster.throwIfReplaced(launch.delivery.epoch);
      // If a limit aborted the job, the repeat gets the error, but without the delay.
      if (job && (!job.reason || UNEXPLAINED_REASONS.includes(job.reason))) return job;
      retryAfterMs = job?.retryAfterMs;
    }
  }

  #watch({ id, timeoutChecks }: Launch, signal: Signal) {
    const started = this.#cluster.watch().wait(id, "start", signal);
    return timeoutChecks ? started.finally(timeoutChecks.start(signal)) : started;
  }

  async #fit(estimate: PresetCost, isRefit: boolean): Promise<FittedCost> {
    const { quota } = this.#demand;
    const adjust = fit.bind(undefined, estimate, this.#demand, isRefit);
    const definition = await this.#cluster.definitions.current(quota, estimate, adjust);
    if (!definition) return { cost: estimate.units };
    const cost = adjust(definition);
    if (this.#cluster.format < BILLING_FORMAT || !this.#reservation) {
      return { cost, warnings: checkUnits(quota, estimate, definition) };
    }
    const metered = estimate.isBatch ? { ...estimate, unmetered: undefined } : estimate;
    const warnings = [...checkUnits(quota, metered, definition), ...this.#reservation.warnings];
    const isBudgeted = (unit: string) => unit !== "requests" && unit in estimate.units;
    if (estimate.isBatch && budgetUnits(definition).some(isBudgeted)) {
      warnings.push(
        `quota "${quota}": a batch is charged only when its result is read, so it can overspend a budget`,
      );
    }
    return { cost, costMax: this.#reservation.choose(cost, definition), warnings };
  }

  #prepare(mayQueue: boolean, { cost, costMax, warnings }: FittedCost = this.#demand): Launch {
    const { quota, tenant, priority, deadline, leaseS, borrows, borrowsAttempt } = this.#demand;
    const timeoutS = mayQueue ? Math.max(0, Math.ceil((deadline - now()) / 1000)) : 0;
    const expiresAt = now() + timeoutS * 1000;
    const isExplained = timeoutS > 0 && expiresAt < deadline + ROUNDING_MS_MAX;
    const id = randomUUID();
    const fields = JSON.stringify({
      quota,
      tenant,
      priority,
      cost,
      cost_max: costMax,
      borrows,
      borrows_attempt: borrowsAttempt,
      lease_s: leaseS,
      queue_timeout_s: timeoutS < Infinity ? timeoutS : undefined,
    });
    // Nodes recognize the borrowers of release 0.4.0 by their order of fields, with `id` first.
    const body = `{${PERMIT_FIELDS},"id":"${id}",${fields.slice(1)}`;
    const delivery = { wasSent: false, batch: undefined, epoch: undefined };
    const renewal = new Renewal(this.#cluster, id, leaseS * 1000, delivery);
    const completion = new Completion(this.#cluster, id, quota, leaseS, delivery);
    const mayEndEarly = this.#demand.estimate && deadline < Infinity;
    const explainedBy = isExplained ? expiresAt + EXPLANATION_MS : undefined;
    return {
      id,
      body,
      renewal,
      completion,
      timeoutChecks: mayEndEarly
        ? new TimeoutChecks(this.#cluster, id, deadline, costMax)
        : undefined,
      explainedBy,
      warnings,
      mayQueue,
      delivery,
    };
  }
}
