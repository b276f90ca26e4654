import { setTimeout as sleep } from "node:timers/promises";
import { ApiError } from "../errors";
import { jobPath } from "../protocol";
import { now } from "../time";
import { type Cluster, RESPONSE_MS } from "./cluster";

const RENEWALS_PER_LEASE = 3;
/** The share of the lease in which work may run. The rest is its time to stop. */
const VALID_SHARE = 0.9;
const RETRY_MS = 250;
const ENDED_CODES = ["stale_attempt", "final", "unknown_job"];

export const hasEnded = (error: unknown) =>
  error instanceof ApiError && ENDED_CODES.includes(error.code);

/** Sends the heartbeats of a job, first while it waits and then while its permit is held. */
export class Renewal {
  /** Shared with the application's thread. */
  readonly validUntil = new BigInt64Array(new SharedArrayBuffer(8));
  readonly #cluster: Cluster;
  readonly #leaseMs: number;
  readonly #stopped = new AbortController();
  /** When the last successful launch or heartbeat was sent. The lease counts from there. */
  #renewedAt = -Infinity;
  #attempt: number | undefined;
  #onLost: ((reason: string) => void) | undefined;
  #expiry: NodeJS.Timeout | undefined;

  constructor(cluster: Cluster, id: string, leaseMs: number) {
    this.#cluster = cluster;
    this.#leaseMs = leaseMs;
    // It rejects only when it is stopped.
    this.#run(`${jobPath(id)}/heartbeat`).catch(() => {});
  }

  /** Whether enough of the lease is left to begin work. */
  get isFresh(): boolean {
    return now() - this.#renewedAt < this.#leaseMs / 2;
  }

  renewed(sentAt: number): void {
    this.#renewedAt = Math.max(this.#renewedAt, sentAt);
    if (!this.#onLost) return;
    const validUntil = this.#renewedAt + this.#leaseMs * VALID_SHARE;
    Atomics.store(this.validUntil, 0, BigInt(Math.floor(validUntil)));
    clearTimeout(this.#expiry);
    const expire = () => this.lose("its lease could not be renewed");
    this.#expiry = setTimeout(expire, Math.max(0, validUntil - now()));
  }

  /** From here on, `onLost` is called once if the work must stop. */
  hold(attempt: number, onLost: (reason: string) => void): void {
    this.#attempt = attempt;
    this.#onLost = onLost;
    this.renewed(this.#renewedAt);
  }

  /** Heartbeats go on, so that the slot stays taken until the work has stopped. */
  lose(reason: string): void {
    this.#onLost?.(reason);
    this.#onLost = undefined;
    Atomics.store(this.validUntil, 0, 0n);
  }

  /** Goes back to renewing a job that waits. */
  requeue(): void {
    this.#attempt = undefined;
    this.#onLost = undefined;
    clearTimeout(this.#expiry);
  }

  stop(): void {
    this.requeue();
    this.#stopped.abort();
  }

  async #run(path: string): Promise<void> {
    const { signal } = this.#stopped;
    const intervalMs = this.#leaseMs / RENEWALS_PER_LEASE;
    // Leaves time to try other nodes if the leader is frozen.
    const responseMs = Math.min(Math.max(intervalMs / 2, RETRY_MS), RESPONSE_MS);
    const options = { signal, responseMs, lane: "renewal", persistMs: this.#leaseMs };
    for (let pauseMs = intervalMs; ;) {
      await sleep(pauseMs, undefined, { signal });
      const attempt = this.#attempt;
      try {
        const request = { method: "POST", path, body: JSON.stringify({ attempt }) } as const;
        const { body, sentAt } = await this.#cluster.send<{ cancel?: boolean }>(request, options);
        if (body.cancel) this.lose("its job was cancelled");
        this.renewed(sentAt);
        pauseMs = Math.max(0, sentAt + intervalMs - now());
      } catch (error) {
        // While the job waits, its long poll finds out what happened.
        const isHeld = attempt !== undefined && attempt === this.#attempt;
        if (isHeld && hasEnded(error)) return this.lose("its job has ended");
        pauseMs = RETRY_MS;
      }
    }
  }
}
