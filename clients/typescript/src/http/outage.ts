// Decides when a client with `failOpen` stops asking the cluster, and when it asks again.
// Only a write ends an outage: a cluster that cannot commit may still serve reads and heartbeats.
import { setTimeout as sleep } from "node:timers/promises";
import type { Signal } from "../base/signal";
import { Table } from "../base/table";
import type { ApiRequest } from "../base/thread-messages";
import { now } from "../base/time";
import { Unavailable } from "../errors";

const PROBE_PAUSE_MS = 500;
/** No quota has this unit. The cluster finds that out only after it has committed the charge. */
const PROBE_BODY = JSON.stringify({ cost: { fermata_probe: 0 } });

export class Outage {
  /** The first failure since the last successful write, whichever call had it. */
  #failedAt: number | undefined;
  #endedAt = -Infinity;
  /** The route of a quota that a call has used, and that the key may therefore charge. */
  #quotaPath: string | undefined;
  /** Why calls fail open at once. */
  #error: Unavailable | undefined;
  /** The calls in progress that may fail open. */
  readonly #calls = new Table<Signal>();
  #lastCall = 0;
  #isWatching = false;

  /** `probe` returns whether the cluster gave a final response. */
  constructor(
    private readonly limitMs: number,
    private readonly probe: (request: ApiRequest) => Promise<boolean>,
  ) {}

  get isConfirmed(): boolean {
    return this.#error !== undefined;
  }

  get isSuspected(): boolean {
    return this.#error !== undefined || this.#failedAt !== undefined;
  }

  /** Runs a call that may fail open. After one has, the others fail at once until a success. */
  async guard<T>(quotaPath: string, signal: Signal, call: () => Promise<T>): Promise<T> {
    if (this.#error) throw this.#error;
    this.#quotaPath = quotaPath;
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

  requestFailed(cause: string, sentAt: number): void {
    if (!this.#quotaPath) return;
    this.#failedAt ??= Math.max(sentAt, this.#endedAt);
    void this.#watch();
    // Callers that give up early never reach the limit themselves.
    if (this.#error || now() - this.#failedAt < this.limitMs) return;
    const error = (this.#error = unavailable(cause));
    for (const signal of this.#calls.values()) signal.abort(error);
  }

  end(): void {
    this.#failedAt = this.#error = undefined;
    this.#endedAt = now();
  }

  /** Probes even without calls, so that the first call after an outage is limited again. */
  async #watch(): Promise<void> {
    if (this.#isWatching) return;
    this.#isWatching = true;
    while (this.isSuspected) {
      const path = `${this.#quotaPath}/charge`;
      if (await this.probe({ method: "POST", path, body: PROBE_BODY })) this.end();
      else await sleep(PROBE_PAUSE_MS);
    }
    this.#isWatching = false;
  }
}

export const unavailable = (cause: string) =>
  new Unavailable(`the cluster is unavailable: ${cause}`);
