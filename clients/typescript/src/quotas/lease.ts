// The life of a permit: a job that the caller executes.
//
//   submit ──► wait ──► confirm ──► held ──► completed
//               ▲                     │
//               └─────────────────────┘ throttled
//
// Most permits are granted by their first request, and completed by their second. `acquire` and
// `release` send those two without the machinery for waits and errors, which takes over if needed.
import { setTimeout as sleep } from "node:timers/promises";
import { briefly, TIMED_OUT, track, until, WITHDRAWAL_WAIT_MS } from "../base/deadlines";
import type { Signal } from "../base/signal";
import { decodeError, jobPath } from "../base/thread-messages";
import type {
  Cost,
  Grant,
  JobView,
  PackedReport,
  PresetCost,
  Report,
} from "../base/thread-messages";
import { now } from "../base/time";
import { budgetUnits, checkUnits, counted, fit, isCostError } from "../cluster/definitions";
import { groupOf, type Ticket } from "../cluster/line";
import type { Wait } from "../cluster/long-waits";
import { hasEnded, type Holder } from "../cluster/renewals";
import type { Cluster } from "../cluster/shared";
import { ApiError, messageOf, QueueFull, QuotaTimeout, Unavailable } from "../errors";
import { type ApiResponse, bodyOf, isSuccess, rejection } from "../http/api-response";
import { FAILOVER_MS } from "../http/retries";
import { Completion, successPost } from "./completion";
import { EarlyTimeout } from "./early-timeout";
import {
  type FittedCost,
  type Submission,
  type LeaseDemand,
  newSubmission,
} from "./permit-submission";
import { Reservation } from "./reservation";

const RESUBMIT_PAUSE_MS = 250;
const UNEXPLAINED_REASONS = ["cancelled", "lease_expired"];
export class Lease {
  readonly #cluster: Cluster;
  readonly #demand: LeaseDemand;
  readonly #holder: Holder;
  readonly #reservation: Reservation | undefined;
  /** Set by `acquire` and `requeue`, with which every wait begins. */
  #waiting!: Wait;
  #submission: Submission | undefined;

  constructor(cluster: Cluster, demand: LeaseDemand, holder: Holder) {
    this.#cluster = cluster;
    this.#demand = demand;
    this.#holder = holder;
    this.#reservation = demand.estimate && new Reservation(demand.quota, demand.estimate);
  }

  acquire(signal: Signal, waiting: Wait): Promise<Grant> {
    this.#waiting = waiting;
    const { began } = waiting;
    const ticket = this.#enter(signal);
    const wait = () => this.#orWithdraw(signal, () => this.#waitInTurn(ticket, signal, began));
    if (this.#reservation || (ticket && ticket.turn !== true)) return wait();
    const submission = (this.#submission = newSubmission(
      this.#cluster,
      this.#demand,
      Boolean(ticket),
    ));
    submission.first = this.#send(submission, signal, began);
    return submission.first.then((response) => {
      const job = response.body as JobView;
      if (!isSuccess(response) || job.state !== "active" || job.cancel || signal.reason)
        return wait();
      submission.renewal.renewed(response.sentAt);
      if (!submission.renewal.isFresh) return wait();
      submission.first = undefined;
      ticket?.line.finish(ticket);
      return this.#hold(submission, job);
    }, wait);
  }

  /** Takes a place in this process's line, unless the permit must not wait. */
  #enter(signal: Signal): Ticket | undefined {
    const { quota, deadline, waits, borrows } = this.#demand;
    if (!waits) return undefined;
    const free = this.#reservation?.freeUnits.join() ?? "";
    const group = groupOf(borrows ? `borrower ${borrows} ${free}` : `permit ${free}`, this.#demand);
    return this.#cluster.line(quota).enter(group, signal, deadline);
  }

  #waitInTurn(ticket: Ticket | undefined, signal: Signal, began: number): Promise<Grant> {
    const wait = (onQueued?: () => void) => this.#wait(signal, began, Boolean(onQueued), onQueued);
    return ticket ? ticket.line.run(ticket, signal, this.#demand.deadline, wait) : wait();
  }

  /** Reports a throttle, which returns the job to its place in the queue, and waits again. */
  async requeue(report: Report, signal: Signal, waiting: Wait): Promise<Grant> {
    this.#waiting = waiting;
    const began = now();
    try {
      return await this.#orWithdraw(signal, async () => {
        const submission = this.#submission;
        if (submission?.job) {
          submission.renewal.requeue();
          // Not abortable, or a withdrawal could overtake it and lose the backoff.
          const [completion, job] = [this.#completion(submission), submission.job];
          const completed = this.#fitted(report).then((it) => completion.complete(job, it));
          if (!(await briefly(completed, true))) this.#forget();
          else if (!submission.mayQueue && this.#demand.waits) {
            // Its queue timeout is 0, so the wait takes a new job.
            this.#forget();
            track(completed.then(() => completion.withdraw()));
          }
        }
        if (now() >= this.#demand.deadline) throw TIMED_OUT;
        if (this.#submission) return this.#wait(signal, began, true);
        return this.#waitInTurn(this.#enter(signal), signal, began);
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
    this.#submission?.renewal.lose(reason);
  }

  /** `done` gets a warning if the cluster did not accept the whole report. */
  release(report: PackedReport, done: (warning?: string) => void): void {
    const submission = this.#forget();
    if (!submission?.job) return done();
    const { id, job, delivery } = submission;
    const end = () => void this.#end(submission, job, report).then(done);
    if (typeof report !== "string" || this.#reservation) return end();
    this.#cluster.releases.add(
      successPost(id, job.attempt, report),
      { persistMs: this.#demand.leaseS * 1000, follows: delivery },
      // A completion is safe to repeat, and the repeat handles any other response.
      (response) => (isSuccess(response) && (response.body as JobView).ended_at ? done() : end()),
      (error) => done(messageOf(error)),
    );
  }

  async #end(
    submission: Submission,
    job: JobView,
    packed: PackedReport,
  ): Promise<string | undefined> {
    const [completion, report] = [this.#completion(submission), unpack(packed)];
    try {
      const fitted = this.#demand.estimate ? await this.#fitted(report) : report;
      if (await completion.complete(job, fitted)) await completion.withdraw();
      const charges = report.actualCost?.charges;
      const { tenantSource, tenant } = this.#demand;
      if (charges)
        return await completion.charge(charges, { tenant: job.tenant ?? tenant, tenantSource });
      return this.#demand.estimate ? undefined : completion.warning;
    } catch (error) {
      return messageOf(error);
    }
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

  #completion({ id, delivery }: Submission): Completion {
    return new Completion(this.#cluster, id, this.#demand.quota, this.#demand.leaseS, delivery);
  }

  #forget(): Submission | undefined {
    const submission = this.#submission;
    this.#submission = undefined;
    submission?.renewal.stop();
    return submission;
  }

  /** Leaves the queue if `wait` fails. */
  async #orWithdraw(signal: Signal, wait: () => Promise<Grant>): Promise<Grant> {
    try {
      const grant = await wait();
      signal.throwIfAborted();
      return grant;
    } catch (error) {
      const submission = this.#forget();
      // A job that was cancelled as it started still has its slot.
      const isRefused =
        error instanceof ApiError
          ? error.code !== "final"
          : error instanceof QuotaTimeout && !(error instanceof EarlyTimeout);
      if (error instanceof QuotaTimeout) {
        error.message = `quota "${this.#demand.quota}" granted no permit: ${error.message}`;
      }
      let hasResponse = !submission;
      if ((submission?.delivery.wasSent || submission?.delivery.batch) && !isRefused) {
        const withdrawn = this.#completion(submission)
          .withdraw()
          .then(
            () => true,
            () => false,
          );
        if (error instanceof Unavailable) track(withdrawn);
        else hasResponse = await briefly(withdrawn, false, WITHDRAWAL_WAIT_MS);
      }
      const { quota } = this.#demand;
      const wasAccepted = Boolean(submission?.wasQueued || submission?.job);
      const cause =
        error === TIMED_OUT
          ? await this.#cluster.timeoutError(quota, hasResponse, wasAccepted)
          : error;
      throw submission?.timeoutChecks ? submission.timeoutChecks.explained(quota, cause) : cause;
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
      const submission = (this.#submission ??= newSubmission(
        this.#cluster,
        this.#demand,
        mayQueue,
        estimate && (await this.#fit(estimate, hasRefitted)),
      ));
      let job;
      try {
        job = await this.#poll(submission, signal, began, onQueued);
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
      if (job.state === "starting" && !job.cancel)
        job = await this.#confirm(submission, job, signal);
      if (job.reason === "lease_expired" || job.state === "complete") {
        // This process was paused or cut off while it waited, or the job was not requeued.
        this.#forget();
      } else if (job.ended_at || job.cancel) {
        const { reason = "cancelled" } = job;
        const what = reason === "cancelled" ? reason : `aborted (${reason})`;
        throw new ApiError(409, "final", `permit "${job.id}" was ${what} while it waited`);
      } else if (job.state === "active" && job.attempt === submission.job?.attempt) {
        // The throttled completion has not arrived yet.
        await sleep(RESUBMIT_PAUSE_MS);
      } else if (job.state === "active" && submission.renewal.isFresh) {
        return this.#hold(submission, job);
      }
    }
  }

  /** Accepts a permit that has waited, which is refunded otherwise. */
  async #confirm(submission: Submission, job: JobView, signal: Signal): Promise<JobView> {
    const body = JSON.stringify({ attempt: job.attempt });
    const post = { path: `${jobPath(submission.id)}/started`, body };
    try {
      const response = await this.#cluster.releases.send(post, {
        signal,
        follows: submission.delivery,
      });
      const confirmed = bodyOf<Partial<JobView>>(response);
      submission.renewal.renewed(response.sentAt);
      return { ...job, ...confirmed };
    } catch (error) {
      if (!hasEnded(error)) throw error;
      // The repeat of the submission finds out whether the job was requeued or has ended.
      return job;
    }
  }

  #hold(submission: Submission, job: JobView): Grant {
    submission.job = job;
    const { 0: page, 1: slot } = submission.renewal.hold(job.attempt, this.#holder);
    const token = job.start_index;
    return [job.id, token?.index, token?.ordinal, page, slot, submission.warnings, job.tenant];
  }

  #deadline(submission: Submission): number {
    return (submission.job ? undefined : submission.explainedBy) ?? this.#demand.deadline;
  }

  #send(submission: Submission, signal: Signal, began: number): Promise<ApiResponse> {
    const { body, delivery } = submission;
    let end = this.#demand.waits ? this.#deadline(submission) : Infinity;
    if (end < Infinity) {
      if (delivery.wasSent && now() >= end) throw TIMED_OUT;
      // A free quota grants a permit even if the timeout is too short to reach the leader.
      if (!delivery.wasSent) end = Math.max(end, now() + FAILOVER_MS);
    }
    const post = { path: "/v1/jobs", body, traceparent: this.#demand.traceparent };
    return until(end, signal, (signal) =>
      this.#cluster.calls.send(post, { signal, began, delivery }),
    );
  }

  /** Sends the submission or repeats it, and waits until the job has started or ended. */
  async #poll(
    submission: Submission,
    signal: Signal,
    began: number,
    onQueued?: () => void,
  ): Promise<JobView> {
    const deadline = this.#deadline(submission);
    for (let retryAfterMs: number | undefined; ;) {
      const sent = submission.first ?? this.#send(submission, signal, began);
      submission.first = undefined;
      const response = await sent;
      if (response.status === 429 && retryAfterMs) {
        throw decodeError({ ...rejection(response.status, response.body), retryAfterMs });
      }
      const submitted = bodyOf<JobView>(response);
      submission.renewal.renewed(response.sentAt);
      if (submitted.state !== "queued" && submitted.state !== "delayed") return submitted;
      submission.wasQueued = true;
      onQueued?.();
      const watched = until(deadline, signal, (signal) => this.#watch(submission, signal));
      const job = await this.#waiting.queued(submission.id, watched);
      this.#cluster.throwIfReplaced(submission.delivery.epoch);
      // If a limit aborted the job, the repeat gets the error, but without the delay.
      if (job && (!job.reason || UNEXPLAINED_REASONS.includes(job.reason))) return job;
      retryAfterMs = job?.retryAfterMs;
    }
  }

  #watch({ id, timeoutChecks }: Submission, signal: Signal) {
    const started = this.#cluster.watch().wait(id, "start", signal);
    return timeoutChecks ? started.finally(timeoutChecks.start(signal)) : started;
  }

  async #fit(estimate: PresetCost, isRefit: boolean): Promise<FittedCost> {
    const { quota } = this.#demand;
    const adjust = fit.bind(undefined, estimate, this.#demand, isRefit);
    const definition = await this.#cluster.definitions.current(quota, estimate, adjust);
    if (!definition) return { cost: JSON.stringify(estimate.units) };
    const cost = adjust(definition);
    const reservation = this.#reservation!;
    const warnings = [...checkUnits(quota, estimate, definition), ...reservation.warnings];
    const isBudgeted = (unit: string) => unit !== "requests" && unit in estimate.units;
    if (estimate.isBatch && budgetUnits(definition).some(isBudgeted)) {
      warnings.push(
        `quota "${quota}": a batch is charged only when its result is read, so it can overspend a budget`,
      );
    }
    return { cost: JSON.stringify(cost), costMax: reservation.choose(cost, definition), warnings };
  }
}

function unpack(report: PackedReport): Report {
  if (typeof report !== "string") return report;
  return { outcome: "succeeded", cost: report ? (JSON.parse(report) as Cost) : undefined };
}
