import { type FermataOptions, readConnection } from "./config";
import { Unavailable } from "./errors";
import type { ApiRequest, Connection, Operations } from "./protocol";
import { call } from "./thread";

/** What a client shares with its quotas, permits and jobs. */
export class Session {
  // Private, so that logging a client does not print its key.
  readonly #connection: Connection;
  readonly #options: FermataOptions;

  constructor(options: FermataOptions) {
    this.#connection = readConnection(options);
    this.#options = options;
  }

  call<K extends keyof Operations>(type: K, args: Operations[K][0], signal?: AbortSignal) {
    return call(this.#connection, type, args, signal);
  }

  request<T>(request: ApiRequest, signal?: AbortSignal): Promise<T> {
    return this.call("request", request, signal) as Promise<T>;
  }

  warn(message: string): void {
    (this.#options.logger ?? console).warn(`fermata: ${message}`);
  }

  /** Rethrows `error`, unless the client fails open and the cluster is unavailable. */
  failOpen(error: unknown, quota: string): void {
    if (this.#options.failOpen !== true || !(error instanceof Unavailable)) throw error;
    this.warn(`failing open, so quota "${quota}" is not enforced: ${error.message}`);
  }
}
