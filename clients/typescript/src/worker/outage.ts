// Decides when a client with `failOpen` stops asking the cluster, and when it asks again.
import { setTimeout as sleep } from "node:timers/promises";
import { Unavailable } from "../errors";
import { Table } from "../table";
import { now } from "../time";
import type { Signal } from "./signal";

const PROBE_PAUSE_MS = 500;
/** While requests fail at least this often, they say more than a probe would. */
const QUIET_MS = 5000;

export class Outage {
  /** The failures since the last success, whichever calls had them. */
  #failures: { firstAt: number; lastAt: number; cause: string } | undefined;
  /** Why calls fail open at once. */
  #error: Unavailable | undefined;
  /** The calls in progress that may fail open. */
  readonly #calls = new Table<Signal>();
  #lastCall = 0;
  #isWatching = false;

  /** `probe` returns whether the cluster works. `isLong` is set once the limit has passed. */
  constructor(
    private readonly limitMs: number,
    private readonly probe: (isLong: boolean) => Promise<boolean>,
  ) {}

  /** Runs a call that may fail open. After one has, the others fail at once until a success. */
  async guard<T>(signal: Signal, call: () => Promise<T>): Promise<T> {
    if (this.#error) throw this.#error;
    const key = ++this.#lastCall;
    this.#calls.set(key, signal);
    try {
      return await call();
    } catch (error) {
      this.callFailed(error);
      throw error;
    } finally {
      this.#calls.take(key);
    }
  }

  callFailed(error: unknown): void {
    if (!(error instanceof Unavailable)) return;
    this.#error = error;
    void this.#watch();
  }

  requestFailed(cause: string): void {
    const lastAt = now();
    const firstAt = this.#failures?.firstAt ?? lastAt;
    this.#failures = { firstAt, lastAt, cause };
    this.#checkDuration();
    void this.#watch();
  }

  end(): void {
    this.#failures = this.#error = undefined;
  }

  /** Callers that give up early never reach the limit themselves. */
  #checkDuration(): void {
    const failures = this.#failures;
    if (this.#error || !failures || now() - failures.firstAt < this.limitMs) return;
    const error = (this.#error = unavailable(failures.cause));
    for (const signal of this.#calls.values()) signal.abort(error);
  }

  /** Probes even without calls, so that the first call after an outage is limited again. */
  async #watch(): Promise<void> {
    if (this.#isWatching) return;
    this.#isWatching = true;
    const longAt = now() + this.limitMs;
    while (this.#error || this.#failures) {
      const isQuiet = now() - (this.#failures?.lastAt ?? 0) > QUIET_MS;
      if (this.#error || isQuiet) {
        if (!(await this.probe(now() > longAt))) this.#checkDuration();
        else if (isQuiet) this.end();
        // A node may know a leader and still fail requests, so the count goes on until one succeeds.
        else this.#error = undefined;
      }
      await sleep(PROBE_PAUSE_MS);
    }
    this.#isWatching = false;
  }
}

export const unavailable = (cause: string) =>
  new Unavailable(`the cluster is unavailable: ${cause}`);
