// The life of a permit: a job that the caller executes.
//
//   launch ──► wait ──► held ──► completed
//               ▲         │
//               └─────────┘ throttled
import { randomUUID } from "node:crypto";
import { setTimeout as sleep } from "node:timers/promises";
import { ApiError, LeaseLost, messageOf, QuotaTimeout, Unavailable } from "../errors";
import { CLEANUP_MS, type Grant, type JobView, type PermitDemand, type Report } from "../protocol";
import { now } from "../time";
import type { Cluster } from "./cluster";
import { Completion } from "./completion";
import { laneOf } from "./lanes";
import { Renewal } from "./renewal";
import { briefly, TIMED_OUT, track, until } from "./tasks";
import { fit, isCostError, knownUnits } from "./units";

const POLL_MS = 30_000;

/** One job. Every repeat of its launch must have the same body. */
interface Launch {
  id: string;
  body: string;
  renewal: Renewal;
  completion: Completion;
  /** Whether the job may exist in the cluster. */
  isSent: boolean;
  /** The job as it was granted. */
  job?: JobView;
}

export class Lease {
  readonly #cluster: Cluster;
  readonly #demand: PermitDemand;
  readonly #onLost: (reason: string) => void;
  #launch: Launch | undefined;

  constructor(cluster: Cluster, demand: PermitDemand, onLost: (reason: string) => void) {
    this.#cluster = cluster;
    this.#demand = demand;
    this.#onLost = onLost;
  }

  acquire(signal: AbortSignal): Promise<Grant> {
    const { deadline, waits } = this.#demand;
    const lane = laneOf("permit", this.#demand);
    const began = now();
    return this.#orWithdraw(signal, async () => {
      const { lanes } = this.#cluster;
      const leave = await until(waits ? deadline : Infinity, signal, (it) => lanes.enter(lane, it));
      return this.#wait(signal, began).finally(leave);
    });
  }

  /** Reports a throttle, which returns the job to its place in the queue, and waits again. */
  async requeue(report: Report, signal: AbortSignal): Promise<Grant> {
    const began = now();
    try {
      return await this.#orWithdraw(signal, async () => {
        const launch = this.#launch;
        if (launch?.job) {
          launch.renewal.requeue();
          // Not abortable, or a withdrawal could overtake it and lose the backoff.
          const completed = launch.completion.complete(launch.job, this.#fitted(report));
          if (!(await briefly(completed, true))) this.#forget();
        }
        if (now() >= this.#demand.deadline) throw TIMED_OUT;
        return this.#wait(signal, began);
      });
    } catch (error) {
      const backoffMs = Math.ceil(began + (report.throttledMs ?? 0) - now());
      if (!(error instanceof QuotaTimeout) || backoffMs <= 0) throw error;
      throw new QuotaTimeout(error.message, backoffMs);
    }
  }

  lose(reason: string): void {
    this.#launch?.renewal.lose(reason);
  }

  /** Returns a warning if the cluster did not accept the whole report. */
  async release(report: Report): Promise<string | undefined> {
    const { job, completion } = this.#forget() ?? {};
    if (!job || !completion) return undefined;
    const end = async () => {
      if (await completion.complete(job, this.#fitted(report))) await completion.withdraw();
      return this.#demand.isEstimate ? undefined : completion.warning;
    };
    return briefly(end().catch(messageOf), "the cluster has not responded yet; retrying");
  }

  #fitted(report: Report): Report {
    const { quota, isEstimate } = this.#demand;
    const definition = isEstimate && this.#cluster.definitions.cached(quota);
    if (!definition || !report.cost) return report;
    return { ...report, cost: knownUnits(report.cost, definition) };
  }

  #forget(): Launch | undefined {
    const launch = this.#launch;
    this.#launch = undefined;
    launch?.renewal.stop();
    return launch;
  }

  /** Leaves the queue if `wait` fails. */
  async #orWithdraw(signal: AbortSignal, wait: () => Promise<Grant>): Promise<Grant> {
    try {
      const grant = await wait();
      signal.throwIfAborted();
      return grant;
    } catch (error) {
      const launch = this.#forget();
      const isRefused = error instanceof ApiError || error instanceof QuotaTimeout;
      let isAnswered = !launch;
      if (launch?.isSent && !isRefused) {
        const withdrawn = launch.completion.withdraw().then(
          () => true,
          () => false,
        );
        if (error instanceof Unavailable) void track(withdrawn);
        else isAnswered = await briefly(withdrawn, false);
      }
      throw error === TIMED_OUT
        ? this.#cluster.timeoutError(this.#demand.quota, isAnswered)
        : error;
    }
  }

  async #wait(signal: AbortSignal, began: number): Promise<Grant> {
    const { quota, isEstimate } = this.#demand;
    for (let hasRefitted = false; ;) {
      const launch = (this.#launch ??= this.#prepare());
      let job;
      try {
        job = await this.#poll(launch, signal, began);
      } catch (error) {
        if (!isEstimate || hasRefitted || !isCostError(error)) throw error;
        hasRefitted = true;
        this.#forget();
        await this.#cluster.definitions.read(quota, signal);
        continue;
      }
      if (job.reason === "lease_expired" || job.state === "complete") {
        // This process was paused or cut off while it waited, or the job was not requeued.
        this.#forget();
      } else if (job.ended_at || job.cancel) {
        throw new LeaseLost(`permit ${job.id} ended while it waited: ${job.reason ?? "cancelled"}`);
      } else if (job.state === "active" && job.attempt === launch.job?.attempt) {
        // The throttled completion has not arrived yet.
        await sleep(100);
      } else if (job.state === "active" && launch.renewal.isFresh) {
        launch.job = job;
        launch.renewal.hold(job.attempt, this.#onLost);
        return { id: job.id, fencingToken: job.start_index, validUntil: launch.renewal.validUntil };
      }
    }
  }

  /** Sends the launch, or repeats it to wait for the start. */
  async #poll(launch: Launch, signal: AbortSignal, began: number): Promise<JobView> {
    const { deadline, waits } = this.#demand;
    // A free quota grants a permit even if the timeout is shorter than a round trip.
    const isHurried = !launch.isSent && deadline < now() + 1000;
    const pollUntil = isHurried ? 0 : Math.min(deadline, now() + POLL_MS);
    if (waits && launch.isSent && now() >= deadline) throw TIMED_OUT;
    const end = !waits ? Infinity : isHurried ? now() + CLEANUP_MS : deadline;
    const request = { method: "POST", path: "/v1/jobs?wait=start", body: launch.body } as const;
    const options = { began, lane: null, onSent: () => (launch.isSent = true) };
    const { body, sentAt } = await until(end, signal, (signal) =>
      this.#cluster.send<JobView>({ ...request, pollUntil }, { ...options, signal }),
    );
    launch.renewal.renewed(sentAt);
    return body;
  }

  #prepare(): Launch {
    const { quota, cost, tenant, priority, deadline, leaseS, isEstimate } = this.#demand;
    const definition = isEstimate && this.#cluster.definitions.cached(quota);
    const id = randomUUID();
    const body = JSON.stringify({
      id,
      quota,
      tenant,
      priority,
      cost: definition ? fit(this.#demand, definition) : cost,
      executor: "caller",
      confirm: true,
      lease_s: leaseS,
      queue_timeout_s:
        deadline < Infinity ? Math.max(0, Math.ceil((deadline - now()) / 1000)) : undefined,
      // No one would run a retry that the job inherits from the cluster's settings.
      limits: [{ type: "retry", amount: 0, duration: 0 }],
    });
    const renewal = new Renewal(this.#cluster, id, leaseS * 1000);
    const completion = new Completion(this.#cluster, id, quota, leaseS);
    return { id, body, renewal, completion, isSent: false };
  }
}
