// Sends requests to the leader, and repeats them until one gets a final response.
import { setTimeout as sleep } from "node:timers/promises";
import { follow } from "../abort";
import { readKey } from "../config";
import { ApiError, FermataError, messageOf, QueueFull, QuotaTimeout, Unavailable } from "../errors";
import { pick } from "../json";
import type { ApiRequest, Connection } from "../protocol";
import { now } from "../time";
import { HandshakeError, Http, type HttpResponse } from "./http";
import { Lanes } from "./lanes";
import { Nodes } from "./nodes";
import { TIMED_OUT, until } from "./tasks";
import { Definitions } from "./units";

/** How long a node has to respond, after the end of a long poll. */
export const RESPONSE_MS = 3000;
/** Long enough to give up on one silent node and ask another. */
export const FAILOVER_MS = RESPONSE_MS + 2000;
/** A frozen node looks like an idle long poll, so a node with slow requests is probed this often. */
const PROBE_INTERVAL_MS = 1000;
const PROBE_TIMEOUT_MS = 1500;
const PAUSE_MS_MIN = 10;
const PAUSE_MS_MAX = 250;
/** Server errors that are the leader's decision. All others may pass. */
const FINAL_CODES: unknown[] = ["no_server", "cluster_full"];

export interface SendOptions {
  signal?: AbortSignal;
  /** The lane that limits it, or null if the caller is already in one. */
  lane?: string | null;
  /** When the caller began to wait, if that was earlier. */
  began?: number;
  /** Replaces `RESPONSE_MS`. */
  responseMs?: number;
  /** The shortest time to keep trying, even if the cluster counts as unavailable. */
  persistMs?: number;
  /** Called whenever the request may have reached a node. */
  onSent?: () => void;
}

interface Attempt {
  url: string;
  sentAt: number;
  controller: AbortController;
  /** When a probe last found its node working. */
  probedAt?: number;
}

export class Cluster {
  readonly lanes = new Lanes();
  readonly definitions: Definitions = new Definitions(this);
  readonly #connection: Connection;
  readonly #nodes: Nodes;
  readonly #http: Http;
  readonly #attempts = new Set<Attempt>();
  /** The nodes whose TLS handshake failed before any node had responded. */
  readonly #untrusted = new Set<string>();
  #apiKey: string | undefined;
  #isWatching = false;
  #respondedAt = -Infinity;
  /** The failures since a node last responded. */
  #failure: { message: string; firstAt: number; lastAt: number } | undefined;
  /** Why a call failed open, until a node responds again. */
  #outage: Unavailable | undefined;
  #isAwaitingRecovery = false;

  constructor(connection: Connection) {
    this.#connection = connection;
    this.#nodes = new Nodes(connection.urls);
    this.#http = new Http(connection.caCert);
    this.#apiKey = connection.apiKey;
  }

  /** Sends one operation. `sentAt` is the start of the attempt that succeeded. */
  send<T>(request: ApiRequest, options: SendOptions = {}): Promise<{ body: T; sentAt: number }> {
    const { lane = request.pollUntil === undefined ? "short" : "poll", began = now() } = options;
    const retry = () => this.#retry<T>(request, options, began);
    return lane === null ? retry() : this.lanes.run(lane, options.signal, retry);
  }

  /** Runs a call that may fail open. After one has, the others fail at once until a node responds. */
  async unlessDown<T>(call: () => Promise<T>): Promise<T> {
    if (this.#outage) throw this.#outage;
    try {
      return await call();
    } catch (error) {
      if (this.#connection.failsOpen && error instanceof Unavailable) {
        this.#outage = error;
        void this.#awaitRecovery();
      }
      throw error;
    }
  }

  /** The error for a wait that ran out. `isAnswered` is whether the withdrawal got a response. */
  timeoutError(quota: string, isAnswered: boolean): FermataError {
    const isSilent = !isAnswered && this.#respondedAt < now() - RESPONSE_MS;
    if (this.#failure || isSilent) return this.#unavailable();
    return new QuotaTimeout(`quota "${quota}" had no room before the timeout`);
  }

  #unavailable(cause = this.#failure?.message ?? TIMED_OUT.message): Unavailable {
    return new Unavailable(`the cluster is unavailable: ${cause}`);
  }

  async #retry<T>(request: ApiRequest, options: SendOptions, began: number) {
    const { signal, persistMs = 0 } = options;
    const limitMs = Math.max(persistMs, this.#connection.unavailableTimeoutMs);
    // A request that spent the outage in a lane does not wait for it again.
    const outage = this.#failure;
    let failedMs = outage ? Math.max(0, outage.lastAt - Math.max(began, outage.firstAt)) : 0;
    if (failedMs > limitMs) throw this.#unavailable();
    let countedAt = now();
    for (let pause = PAUSE_MS_MIN; ; pause = Math.min(2 * pause, PAUSE_MS_MAX)) {
      const attempt: Attempt = {
        url: this.#nodes.current,
        sentAt: now(),
        controller: new AbortController(),
      };
      try {
        const body = (await this.#attempt(attempt, request, options)) as T;
        return { body, sentAt: attempt.sentAt };
      } catch (error) {
        signal?.throwIfAborted();
        if (error instanceof FermataError) throw error;
        const message = this.#failed(attempt.url, error);
        if (request.pollUntil !== undefined && attempt.probedAt) {
          [failedMs, countedAt] = [0, attempt.probedAt];
        }
        // Capped, so that a pause of this process does not count as an outage,
        // and so that one slow node leaves time for another.
        const mayTryAnother = failedMs === 0 && this.#nodes.current !== attempt.url;
        const shareMs = mayTryAnother ? limitMs / 2 : Infinity;
        failedMs += Math.min(now() - countedAt, RESPONSE_MS + PAUSE_MS_MAX, shareMs);
        countedAt = now();
        if (failedMs >= limitMs) {
          // The configured URLs may lead to a new cluster by now.
          if (this.#respondedAt < now() - failedMs) this.#nodes.unbind();
          throw this.#unavailable(message);
        }
      }
      await sleep(pause * (0.5 + Math.random() / 2));
    }
  }

  /** Throws a `FermataError` if the outcome is final, and another error if a retry may help. */
  async #attempt(attempt: Attempt, request: ApiRequest, options: SendOptions): Promise<unknown> {
    const { url, controller } = attempt;
    const { pollUntil } = request;
    const pollS = Math.max(0, Math.ceil(((pollUntil ?? 0) - now()) / 1000));
    const separator = request.path.includes("?") ? "&" : "?";
    const path = request.path + (pollUntil === undefined ? "" : `${separator}timeout_s=${pollS}`);
    const timeoutMs = pollS * 1000 + (options.responseMs ?? RESPONSE_MS);
    const key = this.#apiKey;
    const unfollow = follow(options.signal, controller);
    this.#attempts.add(attempt);
    void this.#watch();
    const response = await this.#exchange(url, { ...request, path }, timeoutMs, {
      signal: controller.signal,
      onSent: options.onSent,
    }).finally(() => {
      this.#attempts.delete(attempt);
      unfollow();
    });
    const { status, body } = response;
    const isFinal = status < 500 ? status !== 421 : FINAL_CODES.includes(pick(body, "code"));
    if (status !== 421) this.#nodes.learn(url, response.header);
    if (!isFinal) throw new Error(rejection(response).message);
    this.#responded();
    if (status === 401 && this.#rereadKey() !== key) throw new Error("the API key was replaced");
    if (status >= 300 || typeof body !== "object" || body === null) throw rejection(response);
    return body;
  }

  #exchange(url: string, request: ApiRequest, timeoutMs: number, options: SendOptions = {}) {
    const headers = {
      authorization: this.#apiKey && `Bearer ${this.#apiKey}`,
      "content-type": request.body && "application/json",
      "idempotency-key": request.idempotencyKey,
      "fermata-cluster": this.#nodes.clusterIdFor(url),
      // A little shorter, so that a follower of a frozen leader responds before we give up on it.
      "fermata-timeout-ms": String(Math.round(timeoutMs - 100)),
    };
    return until(now() + timeoutMs, options.signal, (signal) =>
      this.#http.exchange(url, { ...request, headers, signal, onSent: options.onSent }),
    );
  }

  #responded(): void {
    this.#respondedAt = now();
    this.#failure = undefined;
    this.#outage = undefined;
  }

  #failed(url: string, error: unknown): string {
    const message = `${url}: ${messageOf(error).trim()}`;
    this.#nodes.failed(url, error === TIMED_OUT);
    if (error instanceof HandshakeError && this.#respondedAt === -Infinity) {
      // A wrong CA is not an outage, so it must not fail open.
      this.#untrusted.add(url);
      if (this.#nodes.seeds.every((seed) => this.#untrusted.has(seed))) {
        throw new FermataError(`TLS handshake failed; check the URL and the CA: ${message}`);
      }
    }
    this.#failure = { message, firstAt: this.#failure?.firstAt ?? now(), lastAt: now() };
    return message;
  }

  #rereadKey(): string | undefined {
    const file = this.#connection.apiKeyFile;
    try {
      if (file) this.#apiKey = readKey(file);
    } catch {
      // The file is being replaced; the caller gets the 401.
    }
    return this.#apiKey;
  }

  async #watch(): Promise<void> {
    if (this.#isWatching) return;
    this.#isWatching = true;
    while (this.#attempts.size > 0) {
      await sleep(PROBE_INTERVAL_MS);
      const slow = [...this.#attempts].filter((it) => it.sentAt <= now() - PROBE_INTERVAL_MS + 10);
      await Promise.all([...new Set(slow.map((it) => it.url))].map((url) => this.#probe(url)));
    }
    this.#isWatching = false;
  }

  /** Probes even without calls, so that the first call after an outage is limited again. */
  async #awaitRecovery(): Promise<void> {
    if (this.#isAwaitingRecovery) return;
    this.#isAwaitingRecovery = true;
    const unbindAt = now() + this.#connection.unavailableTimeoutMs;
    while (this.#outage) {
      const url = this.#nodes.current;
      const status = await this.#probe(url);
      // A rejected key must not fail open.
      if (status >= 400 && status < 500 && status !== 421) this.#responded();
      if (!this.#outage) break;
      this.#nodes.failed(url, false);
      if (now() > unbindAt) this.#nodes.unbind();
      await sleep(PAUSE_MS_MAX);
    }
    this.#isAwaitingRecovery = false;
  }

  /** Restarts the requests of a node that is silent or knows no leader. Returns its status, or 0. */
  async #probe(url: string): Promise<number> {
    const request = { method: "GET", path: "/v1/cluster/leader" } as const;
    const response = await this.#exchange(url, request, PROBE_TIMEOUT_MS).catch(() => undefined);
    const isWorking = response?.status === 200 && Boolean(pick(response.body, "leader"));
    if (isWorking) {
      this.#nodes.learn(url, response.header);
      this.#responded();
    }
    // Another status says nothing about the node's other requests.
    if (response && response.status !== 200) return response.status;
    for (const attempt of this.#attempts) {
      if (attempt.url !== url) continue;
      if (isWorking) attempt.probedAt = now();
      else attempt.controller.abort(response ? new Error("the node knows no leader") : TIMED_OUT);
    }
    return response?.status ?? 0;
  }
}

function rejection({ status, body }: HttpResponse): FermataError {
  const text = (name: string) => {
    const value = pick(body, name);
    return typeof value === "string" ? value : undefined;
  };
  // A rejected key has the code `invalid_request`, and a `reason` that says more.
  const reason = status === 401 || status === 403 ? text("reason") : undefined;
  const code = reason ?? text("code") ?? "unexpected_response";
  const detail = text("detail") ?? `unexpected response with status ${status}`;
  if (status !== 429) return new ApiError(status, code, detail, text("field"));
  // A delay of 0 says nothing.
  const retryAfterMs = Number(pick(body, "retry_after_ms")) || undefined;
  return new (code === "queue_full" ? QueueFull : QuotaTimeout)(detail, retryAfterMs);
}
