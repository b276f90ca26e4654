import { setTimeout as sleep } from "node:timers/promises";
import { ABORTED, Signal } from "../base/signal";
import { Table } from "../base/table";
import { jobPath, type JobView } from "../base/thread-messages";
import { now } from "../base/time";
import { ApiError } from "../errors";
import { bodyOf } from "../http/api-response";
import type { Batcher, Delivery } from "../http/batch";
import { RESPONSE_MS } from "../http/retries";
import type { Cluster } from "./shared";

const RENEWALS_PER_LEASE = 3;
/** The share of the lease in which work may run. The rest is its time to stop. */
export const USABLE_SHARE = 5 / 6;
const RESPONSE_MS_MIN = 500;
const RETRY_MS_MAX = 1000;
/** Lets a short lease count as fresh after a slow round trip. */
const FRESH_SLACK_MS = 250;
export const ENDED_CODES = ["stale_attempt", "final", "unknown_job"];
/** Shared memory is costly to allocate and to send, so permits use slots of a page in turn. */
const PAGE_SLOTS = 256;

const FOREVER = 2n ** 62n;

/** The application's side of a held permit. */
export type Holder = (event: "lost" | "unrenewed", reason: string) => void;

export const hasEnded = (error: unknown) =>
  error instanceof ApiError && ENDED_CODES.includes(error.code);

/** A slot of shared memory with a time, which a blocked thread can read. */
type SharedTime = [page: BigInt64Array, slot: number];

let lastSlot: SharedTime | undefined;

function nextSlot(): SharedTime {
  if (lastSlot && lastSlot[1] + 1 < PAGE_SLOTS) return (lastSlot = [lastSlot[0], lastSlot[1] + 1]);
  return (lastSlot = [new BigInt64Array(new SharedArrayBuffer(8 * PAGE_SLOTS)), 0]);
}

/** The one timer of all leases of one length. They are renewed together, so a new one is early. */
class Schedule {
  /** The schedules in progress, by the length of their lease. */
  static readonly #active = new WeakMap<Cluster, Map<number, Schedule>>();

  static of(cluster: Cluster, leaseMs: number): Schedule {
    let schedules = Schedule.#active.get(cluster);
    if (!schedules) Schedule.#active.set(cluster, (schedules = new Map<number, Schedule>()));
    let schedule = schedules.get(leaseMs);
    if (!schedule) schedules.set(leaseMs, (schedule = new Schedule(cluster, leaseMs)));
    return schedule;
  }

  readonly batcher: Batcher;
  readonly #renewals = new Table<Renewal>();
  #lastKey = 0;
  readonly #intervalMs: number;
  #renewAt = Infinity;
  #wakeAt = Infinity;
  #timer: NodeJS.Timeout | undefined;

  constructor(
    private readonly cluster: Cluster,
    private readonly leaseMs: number,
  ) {
    this.#intervalMs = leaseMs / RENEWALS_PER_LEASE;
    // Leaves time to try other nodes if the leader is frozen.
    const responseMs = Math.min(Math.max(this.#intervalMs / 2, RESPONSE_MS_MIN), RESPONSE_MS);
    this.batcher = cluster.renewals(responseMs);
  }

  /** Returns the key for `delete`. */
  add(renewal: Renewal): number {
    if (this.#renewals.size === 0) this.#renewAt = now() + this.#intervalMs;
    this.#renewals.set(++this.#lastKey, renewal);
    this.wakeBy(this.#renewAt);
    return this.#lastKey;
  }

  delete(key: number): void {
    if (!this.#renewals.take(key) || this.#renewals.size > 0) return;
    clearTimeout(this.#timer);
    Schedule.#active.get(this.cluster)?.delete(this.leaseMs);
  }

  wakeBy(time: number): void {
    if (time >= this.#wakeAt) return;
    this.#wakeAt = time;
    clearTimeout(this.#timer);
    this.#timer = setTimeout(() => this.#wake(), Math.max(0, Math.ceil(time - now())));
  }

  #wake(): void {
    const time = now();
    const isDue = time >= this.#renewAt;
    if (isDue) this.#renewAt = time + this.#intervalMs;
    let next = this.#renewAt;
    for (const renewal of this.#renewals.values()) {
      if (renewal.expiresAt <= time) renewal.expire();
      if (isDue) void renewal.renew();
      next = Math.min(next, renewal.expiresAt);
    }
    this.#wakeAt = Infinity;
    this.wakeBy(next);
  }
}

/** Sends the heartbeats of a job, first while it waits and then while its permit is held. */
export class Renewal {
  readonly #cluster: Cluster;
  readonly #id: string;
  readonly #submission: Delivery;
  readonly #leaseMs: number;
  readonly #schedule: Schedule;
  readonly #key: number;
  /** Created by the first heartbeat, which most permits never need. */
  #stopped: Signal | undefined;
  /** When the last successful submission or heartbeat was sent. The lease counts from there. */
  #renewedAt = -Infinity;
  #isRenewing = false;
  /** Whether the cluster rejected the last heartbeat, which is no outage. */
  #isRejected = false;
  /** Set while the work outlasts its lease, because the client fails open. */
  #isOverdue = false;
  #attempt: number | undefined;
  /** Set while the work may run. */
  #holder: { validUntil: SharedTime; notify: Holder } | undefined;

  constructor(cluster: Cluster, id: string, leaseMs: number, submission: Delivery) {
    this.#submission = submission;
    this.#cluster = cluster;
    this.#id = id;
    this.#leaseMs = leaseMs;
    this.#schedule = Schedule.of(cluster, leaseMs);
    this.#key = this.#schedule.add(this);
  }

  /** Whether enough of the lease is left to begin work. */
  get isFresh(): boolean {
    return now() - this.#renewedAt < this.#leaseMs / 2 + FRESH_SLACK_MS;
  }

  /** When the work must stop, if any runs. */
  get expiresAt(): number {
    const canExpire = this.#holder && !this.#isOverdue;
    return canExpire ? this.#renewedAt + this.#leaseMs * USABLE_SHARE : Infinity;
  }

  renewed(sentAt: number): void {
    this.#renewedAt = Math.max(this.#renewedAt, sentAt);
    this.#isOverdue = this.#isRejected = false;
    if (!this.#holder) return;
    // If the client fails open, the time alone does not decide: `expire` does.
    const validUntil = this.#cluster.outage ? FOREVER : BigInt(Math.floor(this.expiresAt));
    Atomics.store(...this.#holder.validUntil, validUntil);
  }

  /** Returns the time until which the work may run. `notify` is told once if it must stop. */
  hold(attempt: number, notify: Holder): SharedTime {
    this.#attempt = attempt;
    this.#holder = { validUntil: nextSlot(), notify };
    this.renewed(this.#renewedAt);
    this.#schedule.wakeBy(this.expiresAt);
    return this.#holder.validUntil;
  }

  /** Stops the work, unless the client fails open and the cluster is not responding. */
  expire(): void {
    const reason = "its lease could not be renewed";
    const isUnreachable = this.#isRenewing && !this.#isRejected;
    if (!this.#cluster.outage || !isUnreachable) return this.lose(reason);
    this.#isOverdue = true;
    this.#holder?.notify("unrenewed", reason);
  }

  /** Heartbeats go on, so that the slot stays taken until the work has stopped. */
  lose(reason: string): void {
    if (!this.#holder) return;
    Atomics.store(...this.#holder.validUntil, 0n);
    this.#holder.notify("lost", reason);
    this.#holder = undefined;
  }

  /** Goes back to renewing a job that waits. */
  requeue(): void {
    this.#attempt = undefined;
    this.#holder = undefined;
  }

  stop(): void {
    this.requeue();
    this.#stopped?.abort(ABORTED);
    this.#schedule.delete(this.#key);
  }

  /** Sends a heartbeat until one succeeds. */
  async renew(): Promise<void> {
    if (this.#isRenewing) return;
    this.#isRenewing = true;
    const path = `${jobPath(this.#id)}/heartbeat`;
    const signal = (this.#stopped ??= new Signal());
    const options = { signal, persistMs: this.#leaseMs, follows: this.#submission };
    while (!signal.reason) {
      const attempt = this.#attempt;
      try {
        const body = JSON.stringify({ attempt });
        const response = await this.#schedule.batcher.send({ path, body }, options);
        if (bodyOf<{ cancel?: boolean }>(response).cancel) this.lose("its job was cancelled");
        this.renewed(response.sentAt);
        break;
      } catch (error) {
        if (this.#cluster.isReplaced(this.#submission.epoch))
          return this.lose("the cluster was replaced");
        // While the job waits, the watch finds out what happened.
        const isHeld = attempt !== undefined && attempt === this.#attempt;
        this.#isRejected = error instanceof ApiError;
        if (isHeld && hasEnded(error)) {
          const isExcused = this.#isOverdue && (await this.#hasOnlyExpired());
          return isExcused ? undefined : this.lose("its job has ended");
        }
        if (error !== ABORTED) await sleep(Math.min(this.#leaseMs / 10, RETRY_MS_MAX));
      }
    }
    this.#isRenewing = false;
  }

  /** Whether the job ended because its lease expired, and no one cancelled it. */
  async #hasOnlyExpired(): Promise<boolean> {
    const request = { method: "GET", path: jobPath(this.#id) } as const;
    try {
      const options = { signal: this.#stopped, persistMs: Infinity };
      const job = bodyOf<JobView>(await this.#cluster.send(request, options));
      return job.reason === "lease_expired" && !job.cancel;
    } catch (error) {
      // After a long outage, the cluster may have forgotten the job.
      return hasEnded(error);
    }
  }
}
