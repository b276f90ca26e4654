// The caller's side of one permit on the background thread: its turn in this process, its timeout
// and its release.
import { briefly, CLEANUP_MS, TIMED_OUT, until, WITHDRAWAL_WAIT_MS } from "../base/deadlines";
import type { Signal } from "../base/signal";
import type { Grant, PackedReport, Report } from "../base/thread-messages";
import { now } from "../base/time";
import { groupOf } from "../cluster/line";
import type { Wait } from "../cluster/long-waits";
import type { Cluster } from "../cluster/shared";
import { QuotaTimeout, Unavailable } from "../errors";
import { type Holder, PermitDriver } from "./permit-driver";
import { type LeaseDemand, PermitRequests } from "./permit-requests";

export class Lease {
  readonly #cluster: Cluster;
  readonly #demand: LeaseDemand;
  readonly #requests: PermitRequests;
  readonly #driver: PermitDriver;

  constructor(cluster: Cluster, demand: LeaseDemand, holder: Holder) {
    this.#cluster = cluster;
    this.#demand = demand;
    this.#requests = new PermitRequests(demand);
    this.#driver = new PermitDriver(cluster, this.#requests, holder);
  }

  acquire(signal: Signal, waiting: Wait): Promise<Grant> {
    return this.#waitInTurn(signal, waiting).catch((error) => this.#leave(error));
  }

  /** Reports a throttle, which returns the job to its place in the queue, and waits again. */
  async requeue(report: Report, signal: Signal, waiting: Wait): Promise<Grant> {
    const { deadline } = this.#demand;
    const delayMs = report.throttledMs ?? 0;
    try {
      await until(Math.max(deadline, now() + CLEANUP_MS), signal, (signal) =>
        this.#driver.requeue(report, delayMs, signal, waiting),
      );
      if (now() >= deadline) throw TIMED_OUT;
      // A job that has kept its place needs no turn in this process.
      if (this.#driver.hasJob) return await this.#driver.acquire(signal, waiting, () => {});
      return await this.#waitInTurn(signal, waiting);
    } catch (error) {
      return this.#leave(error, waiting.began + delayMs);
    }
  }

  covers(cluster: Cluster, quota: string): boolean {
    return quota === this.#demand.quota && cluster.sharesUrl(this.#cluster);
  }

  lose(reason: string): void {
    this.#driver.lose(reason);
  }

  /** `done` gets a warning if the cluster did not accept the whole report. */
  release(report: PackedReport, done: (warning?: string) => void): void {
    const isUsed = typeof report === "string" || report.outcome !== "unused";
    this.#driver.release(isUsed ? report : undefined, done);
  }

  #waitInTurn(signal: Signal, waiting: Wait): Promise<Grant> {
    const { quota, deadline, waits, borrows, estimate } = this.#demand;
    const turn = (onQueued?: () => void) => this.#driver.acquire(signal, waiting, onQueued);
    if (!waits) return turn();
    const kind = borrows ? (`borrower ${borrows}` as const) : "permit";
    const group = groupOf(`${kind} ${estimate?.group ?? ""}`, this.#demand);
    const line = this.#cluster.line(quota);
    return line.run(line.enter(group, signal, deadline), signal, deadline, turn);
  }

  /** Leaves the queue, and throws the error for the caller. */
  async #leave(error: unknown, backoffEndsAt = 0): Promise<never> {
    const { quota } = this.#demand;
    if (error instanceof Unavailable) {
      // Waiting for an unavailable cluster would only delay the error.
      if (this.#cluster.outage) this.#driver.failOpen();
      else this.#driver.release(undefined, () => {});
      throw error;
    }
    const wasUnsent = this.#requests.submission && !this.#requests.mayBeApplied;
    const released = new Promise<boolean>((resolve) =>
      this.#driver.release(undefined, (warning) => resolve(warning === undefined)),
    );
    const hasResponse = (await briefly(released, false, WITHDRAWAL_WAIT_MS)) && !wasUnsent;
    if (error === TIMED_OUT) {
      error = await this.#cluster.timeoutError(quota, hasResponse, this.#driver.wasAccepted);
    } else if (error instanceof QuotaTimeout) {
      error.message = `quota "${quota}" granted no permit: ${error.message}`;
    }
    const backoffMs = Math.ceil(backoffEndsAt - now());
    if (!(error instanceof QuotaTimeout) || backoffMs <= 0) throw error;
    throw new QuotaTimeout(error.message, backoffMs);
  }
}
