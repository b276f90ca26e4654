import { launch, takeNow } from "./bulk";
import { type FermataOptions, readConnection } from "./config";
import { Unavailable } from "./errors";
import type { ApiRequest, Operations } from "./protocol";
import { call } from "./thread";
import { now } from "./time";

const FAIL_OPEN_WARNING_INTERVAL_MS = 10_000;
const WARNING_KEYS_MAX = 1000;

/** What a client shares with its quotas, permits and jobs. */
export class Session {
  // Private, so that logging a client does not print its key.
  readonly #settings: string;
  readonly #failsOpen: boolean;
  readonly #options: FermataOptions;
  readonly #mutedUntil = new Map<string, number>();

  constructor(options: FermataOptions) {
    const connection = readConnection(options);
    this.#settings = JSON.stringify(connection);
    this.#failsOpen = connection.failsOpen;
    this.#options = options;
  }

  call<K extends keyof Operations>(type: K, args: Operations[K][0], signal?: AbortSignal) {
    return call(this.#settings, type, args, signal);
  }

  launch(body: string) {
    return launch(this.#settings, body);
  }

  takeNow(path: string, body: string, signal?: AbortSignal) {
    return takeNow(this.#settings, path, body, signal);
  }

  request<T>(request: ApiRequest): Promise<T> {
    return this.call("request", [request]) as Promise<T>;
  }

  warn(message: string): void {
    (this.#options.logger ?? console).warn(`fermata: ${message}`);
  }

  /** Logs a warning once, or once in each `intervalMs`. */
  warnRarely(message: string, key = message, intervalMs = Infinity): void {
    if (now() < (this.#mutedUntil.get(key) ?? 0)) return;
    if (this.#mutedUntil.size >= WARNING_KEYS_MAX) this.#mutedUntil.clear();
    this.#mutedUntil.set(key, now() + intervalMs);
    this.warn(message);
  }

  /** Rethrows `error`, unless the client fails open and the cluster is unavailable. */
  failOpen(error: unknown, quota: string): void {
    if (!this.#failsOpen || !(error instanceof Unavailable)) throw error;
    const message = `failing open, so quota "${quota}" is not enforced: ${error.message}`;
    this.warnRarely(message, quota, FAIL_OPEN_WARNING_INTERVAL_MS);
  }
}
