// Logs why permits and takes wait long. One timer serves all of a client's waits.
import { until } from "../base/deadlines";
import { Signal } from "../base/signal";
import { Table } from "../base/table";
import { jobPath } from "../base/thread-messages";
import { now } from "../base/time";
import { messageOf } from "../errors";
import { bodyOf } from "../http/api-response";
import { FAILOVER_MS } from "../http/retries";
import type { Cluster } from "./shared";

const LONG_WAIT_MS = 30_000;
const WARNING_INTERVAL_MS = 60_000;
const CHECK_INTERVAL_MS = LONG_WAIT_MS / 30;

/** The cluster's explanation of why a job waits. */
interface Why {
  state?: string;
  summary?: string;
  gates?: { gate: string; open: boolean }[];
}

type Warn = (call: number, message: string) => void;

export class Wait {
  readonly began = now();
  #job: string | undefined;

  /** `id` is the ID of its call. */
  constructor(
    readonly id: number,
    readonly quota: string,
    private readonly warnCall: Warn,
  ) {}

  warn(message: string): void {
    this.warnCall(this.id, message);
  }

  get job(): string | undefined {
    return this.#job;
  }

  /** Names a job that the cluster can explain, until `watched` settles. */
  queued<T>(job: string, watched: Promise<T>): Promise<T> {
    this.#job = job;
    return watched.finally(() => (this.#job = undefined));
  }
}

export class LongWaits {
  /** Oldest first. */
  readonly #waits = new Table<Wait>();
  readonly #mutedUntil = new Map<string, number>();
  #isChecking = false;

  constructor(
    private readonly cluster: Cluster,
    private readonly warn: Warn,
    private readonly countHeld: (quota: string) => number,
  ) {}

  add(id: number, quota: string): Wait {
    const wait = new Wait(id, quota, this.warn);
    this.#waits.set(id, wait);
    if (!this.#isChecking) setTimeout(this.#check, CHECK_INTERVAL_MS);
    this.#isChecking = true;
    return wait;
  }

  delete(id: number): void {
    this.#waits.take(id);
  }

  readonly #check = () => {
    const time = now();
    this.#isChecking = this.#waits.size > 0;
    if (this.#isChecking) setTimeout(this.#check, CHECK_INTERVAL_MS);
    for (const [quota, end] of this.#mutedUntil) if (end <= time) this.#mutedUntil.delete(quota);
    for (const wait of this.#waits.values()) {
      if (time - wait.began < LONG_WAIT_MS) break;
      if (!this.#mutedUntil.has(wait.quota)) void this.#report(wait);
    }
  };

  async #report(oldest: Wait): Promise<void> {
    const { id, quota, began } = oldest;
    this.#mutedUntil.set(quota, Infinity);
    const waits = this.#waits.values().filter((wait) => wait.quota === quota);
    // A call that waits in this process has no job, and is behind the calls that have one.
    const jobs = waits.flatMap((wait) => wait.job ?? []);
    const cause = jobs[0]
      ? await this.#explain(jobs[0], quota)
      : "the cluster has not queued any of them yet";
    // The warning goes to the logger of a call that still waits.
    if (!this.#waits.get(id)) return void this.#mutedUntil.delete(quota);
    this.#mutedUntil.set(quota, now() + WARNING_INTERVAL_MS);
    const waitedS = Math.round((now() - began) / 1000);
    const counts = `waiting calls: ${waits.length}, in the cluster's queue: ${jobs.length}`;
    oldest.warn(`still waiting for quota "${quota}" after ${waitedS} s (${counts}); ${cause}`);
  }

  async #explain(job: string, quota: string): Promise<string> {
    const read = (signal: Signal) =>
      this.cluster.send({ method: "GET", path: `${jobPath(job)}/why` }, { signal });
    try {
      const why = bodyOf<Why>(await until(now() + FAILOVER_MS, new Signal(), read));
      const cause = why.summary ?? `it is now ${why.state}`;
      return `job ${job}: ${cause}${this.#deadlockHint(why, quota)}`;
    } catch (error) {
      return `cannot explain job ${job}: ${messageOf(error)}`;
    }
  }

  #deadlockHint({ gates = [] }: Why, quota: string): string {
    const needsSlot = gates.some(({ gate, open }) => gate === "slot" && !open);
    const count = needsSlot ? this.countHeld(quota) : 0;
    if (count === 0) return "";
    return (
      `; this process holds ${count} of the quota's permits, so the call may be waiting for its ` +
      "own caller: finish the open stream or permit first, or raise `max`"
    );
  }
}
