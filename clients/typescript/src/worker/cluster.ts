// Sends requests to the leader, and repeats them until one gets a final response.
import { setTimeout as sleep } from "node:timers/promises";
import { readKey } from "../config";
import { FermataError, messageOf, QuotaTimeout, type Unavailable } from "../errors";
import { pick } from "../json";
import type { ApiRequest, Connection } from "../protocol";
import { Table } from "../table";
import { now } from "../time";
import { type Answer, isFinal, rejection } from "./answer";
import { Batcher } from "./batcher";
import { HandshakeError, Http } from "./http";
import { Line } from "./line";
import { Nodes } from "./nodes";
import { Outage, unavailable } from "./outage";
import type { Schedule } from "./renewal";
import { FAILOVER_MS, Failure, PAUSE_MS_MAX, pauseMs, RESPONSE_MS, type Retry } from "./retry";
import { Semaphore } from "./semaphore";
import { Signal } from "./signal";
import { TIMED_OUT } from "./tasks";
import { Definitions } from "./units";
import { Watch } from "./watch";

/** A frozen node looks like an idle long poll, so a node with slow requests is probed. */
const PROBE_AFTER_MS = 2000;
const PROBE_INTERVAL_MS = 1000;
const PROBE_TIMEOUT_MS = 2000;
/** When a response is this late, another node is asked who leads. */
const ASK_AFTER_MS = 300;
const ASK_INTERVAL_MS = 250;
const ASK_TIMEOUT_MS = 500;
/** The connections for requests that cannot be batched. */
const LONE_REQUESTS_MAX = 64;

interface AttemptOptions {
  signal?: Signal;
  /** Replaces `RESPONSE_MS`. */
  responseMs?: number;
  /** Called whenever the request may have reached a node. */
  onSent?: () => void;
  /** A batch has the status 200 even if all its items failed, so only they can end an outage. */
  isBatch?: boolean;
}

interface SendOptions extends AttemptOptions {
  /** When the caller began to wait, if that was earlier. */
  began?: number;
  /** The shortest time to keep trying, even if the cluster counts as unavailable. */
  persistMs?: number;
}

interface Attempt {
  url: string;
  sentAt: number;
  signal: Signal;
  isLongPoll: boolean;
  /** When a probe last found its node working. */
  probedAt?: number;
}

export class Cluster {
  /** Launches, takes and charges. */
  readonly calls: Batcher = new Batcher(this);
  /** Completions and withdrawals, which a backlog of calls must not delay. */
  readonly releases: Batcher = new Batcher(this);
  /** The renewals in progress, by the length of their lease. */
  readonly schedules = new Map<number, Schedule>();
  readonly definitions: Definitions = new Definitions(this);
  /** Absent unless the client fails open. */
  readonly outage: Outage | undefined;
  readonly #renewals = new Map<number, Batcher>();
  readonly #watches: Watch[] = [];
  readonly #lines = new Map<string, Line>();
  readonly #lone = new Semaphore(LONE_REQUESTS_MAX);
  readonly #connection: Connection;
  readonly #nodes: Nodes;
  readonly #http: Http;
  readonly #attempts = new Table<Attempt>();
  #lastAttempt = 0;
  /** The nodes whose TLS handshake failed before any node had responded. */
  readonly #untrusted = new Set<string>();
  #apiKey: string | undefined;
  #isProbing = false;
  #isSeeking = false;
  #respondedAt = -Infinity;
  /** The failures since a node last responded. */
  #failure: { message: string; firstAt: number; lastAt: number } | undefined;

  constructor(connection: Connection) {
    this.#connection = connection;
    this.#nodes = new Nodes(connection.urls);
    this.#http = new Http(connection.caCert);
    this.#apiKey = connection.apiKey;
    const probe = (isLong: boolean) => this.#probeRecovery(isLong);
    if (connection.failsOpen) this.outage = new Outage(connection.unavailableTimeoutMs, probe);
  }

  sharesUrl(other: Cluster): boolean {
    return this.#connection.urls.some((url) => other.#connection.urls.includes(url));
  }

  /** Renewals share a batch only if they are equally urgent. */
  renewals(responseMs: number): Batcher {
    const batcher = this.#renewals.get(responseMs) ?? new Batcher(this, responseMs);
    this.#renewals.set(responseMs, batcher);
    return batcher;
  }

  /** The line in front of a quota's queue. */
  line(quota: string): Line {
    let line = this.#lines.get(quota);
    if (!line) this.#lines.set(quota, (line = new Line(() => this.#lines.delete(quota))));
    return line;
  }

  /** Returns a watch with room for one more job. */
  watch(): Watch {
    let watch = this.#watches.find((it) => it.hasRoom);
    if (!watch) this.#watches.push((watch = new Watch(this)));
    return watch;
  }

  /** Repeats a request on its own route until it gets a final response. */
  send(request: ApiRequest, options: SendOptions = {}): Promise<Answer> {
    const { signal = new Signal(), persistMs, began = now() } = options;
    return this.#lone.run(signal, async () => {
      const retry = this.begin(began, persistMs, now());
      for (;;) {
        const outcome = await this.attempt(request, options);
        if (!(outcome instanceof Failure)) return outcome;
        const error = this.charge(retry, outcome);
        if (error) throw error;
        await sleep(pauseMs(retry.failures));
      }
    });
  }

  /** Runs a call that may fail open. */
  unlessDown<T>(signal: Signal, call: () => Promise<T>): Promise<T> {
    return this.outage ? this.outage.guard(signal, call) : call();
  }

  /** The error for a wait that ran out. `isAnswered` is whether the withdrawal got a response. */
  timeoutError(quota: string, isAnswered: boolean): FermataError {
    const isSilent = !isAnswered && this.#respondedAt < now() - RESPONSE_MS;
    if (this.#failure || isSilent) return this.#unavailable();
    return new QuotaTimeout(`quota "${quota}" had no room before the timeout`);
  }

  #unavailable(cause = this.#failure?.message ?? TIMED_OUT.message): Unavailable {
    return unavailable(cause);
  }

  /** Starts the count for a call. One that spent the outage in a line does not wait for it again. */
  begin(began: number, persistMs = 0, countedAt: number): Retry {
    const limitMs = Math.max(persistMs, this.#connection.unavailableTimeoutMs);
    const outage = this.#failure;
    const failedMs = outage ? Math.max(0, outage.lastAt - Math.max(began, outage.firstAt)) : 0;
    if (failedMs > limitMs) throw this.#unavailable();
    return { limitMs, failedMs, countedAt, failures: 0 };
  }

  /** Counts a failure against a call, and returns an error if the call must give up. */
  charge(retry: Retry, failure: Failure): Unavailable | undefined {
    // Capped, so that a pause of this process does not count as an outage,
    // and so that one slow node leaves time for another.
    const mayTryAnother = retry.failedMs === 0 && this.#nodes.current !== failure.url;
    const shareMs = mayTryAnother ? retry.limitMs / 2 : Infinity;
    const time = now();
    retry.failedMs += Math.min(time - retry.countedAt, RESPONSE_MS + PAUSE_MS_MAX, shareMs);
    retry.countedAt = time;
    retry.failures++;
    if (retry.failedMs < retry.limitMs) return undefined;
    // The configured URLs may lead to a new cluster by now.
    if (this.#respondedAt < time - retry.failedMs) this.#nodes.unbind();
    return (failure.error ??= this.#unavailable(failure.message));
  }

  /** Sends a request once, to the presumed leader. */
  async attempt(
    request: ApiRequest,
    { signal, responseMs = RESPONSE_MS, onSent, isBatch }: AttemptOptions,
  ): Promise<(Answer & { url: string }) | Failure> {
    const attempt: Attempt = {
      url: this.#nodes.current,
      sentAt: now(),
      signal: new Signal(),
      isLongPoll: responseMs > FAILOVER_MS,
    };
    const { url, sentAt } = attempt;
    const key = this.#apiKey;
    const id = ++this.#lastAttempt;
    signal?.onAbort((reason) => this.#attempts.get(id)?.signal.abort(reason));
    signal?.throwIfAborted();
    this.#attempts.set(id, attempt);
    void this.#probeSlowNodes();
    if (!this.#isSeeking && !attempt.isLongPoll) void this.#seekSuccessor();
    try {
      const response = await this.#exchange(url, request, responseMs, attempt.signal, onSent);
      const { status, body } = response;
      if (status !== 421) this.#nodes.learn(url, response.header);
      if (!isFinal(status, body)) throw new Error(rejection(status, body).message);
      this.#responded();
      if (!isBatch) this.outage?.end();
      if (status === 401 && this.#rereadKey() !== key) throw new Error("the API key was replaced");
      return { status, body, sentAt, url };
    } catch (error) {
      signal?.throwIfAborted();
      return this.failed(url, error, attempt.probedAt ?? sentAt);
    } finally {
      this.#attempts.take(id);
    }
  }

  async #exchange(
    url: string,
    { method, path, body, idempotencyKey, prefer }: ApiRequest,
    timeoutMs: number,
    signal = new Signal(),
    onSent?: () => void,
  ) {
    const headers = {
      authorization: this.#apiKey && `Bearer ${this.#apiKey}`,
      "content-type": body && "application/json",
      "idempotency-key": idempotencyKey,
      prefer,
      "fermata-cluster": this.#nodes.clusterIdFor(url),
      // A little shorter, so that a follower of a frozen leader responds before we give up on it.
      "fermata-timeout-ms": String(Math.round(timeoutMs - 100)),
    };
    const timer = setTimeout(() => signal.abort(TIMED_OUT), timeoutMs);
    try {
      return await this.#http.exchange(url, { method, path, body, headers, signal, onSent });
    } finally {
      clearTimeout(timer);
    }
  }

  #responded(): void {
    this.#respondedAt = now();
    this.#failure = undefined;
  }

  /** Records a failure and moves on to another node. */
  failed(url: string, error: unknown, workedAt: number): Failure {
    const message = `${url}: ${messageOf(error).trim()}`;
    this.#nodes.failed(url, error === TIMED_OUT);
    if (error instanceof HandshakeError && this.#respondedAt === -Infinity) {
      // A wrong CA is not an outage, so it must not fail open.
      this.#untrusted.add(url);
      if (this.#nodes.seeds.every((seed) => this.#untrusted.has(seed))) {
        this.outage?.end();
        throw new FermataError(`TLS handshake failed; check the URL and the CA: ${message}`);
      }
    }
    this.#failure = { message, firstAt: this.#failure?.firstAt ?? now(), lastAt: now() };
    this.outage?.requestFailed(message);
    return new Failure(url, message, workedAt);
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

  async #probeSlowNodes(): Promise<void> {
    if (this.#isProbing) return;
    this.#isProbing = true;
    while (this.#attempts.size > 0) {
      await sleep(PROBE_INTERVAL_MS);
      const slow = this.#attempts.values().filter((it) => it.sentAt <= now() - PROBE_AFTER_MS + 10);
      await Promise.all([...new Set(slow.map((it) => it.url))].map((url) => this.#probe(url)));
    }
    this.#isProbing = false;
  }

  /** The others replace a frozen leader long before a request to it times out. */
  async #seekSuccessor(): Promise<void> {
    this.#isSeeking = true;
    const oldest = () => this.#attempts.values().find((it) => !it.isLongPoll);
    let askedAt = -Infinity;
    for (let attempt = oldest(); attempt; attempt = oldest()) {
      const dueMs = Math.max(attempt.sentAt + ASK_AFTER_MS, askedAt + ASK_INTERVAL_MS) - now();
      if (dueMs > 0) {
        await sleep(dueMs);
        continue;
      }
      askedAt = now();
      const { url } = attempt;
      const other = this.#nodes.other(url);
      if (!other) continue;
      const { term } = this.#nodes;
      const path = `/v1/cluster/leader?after_term=${term}`;
      const asked = this.#exchange(other, { method: "GET", path }, ASK_TIMEOUT_MS);
      const leader = pick((await asked.catch(() => undefined))?.body, "leader");
      if (this.#nodes.follow(url, pick(leader, "term"), pick(leader, "url"))) {
        for (const it of this.#attempts.values()) if (it.url === url) it.signal.abort(TIMED_OUT);
      } else if (this.#nodes.term > term) {
        // With the current term, the next request waits for the election.
        askedAt = -Infinity;
      }
    }
    this.#isSeeking = false;
  }

  /** Returns whether an outage is over, and otherwise moves on to another node. */
  async #probeRecovery(isLong: boolean): Promise<boolean> {
    const url = this.#nodes.current;
    const { status, isWorking } = await this.#probe(url);
    // A rejected key must not fail open.
    if (isWorking || (status >= 400 && status < 500 && status !== 421)) {
      this.#responded();
      return true;
    }
    this.#nodes.failed(url, false);
    if (isLong) this.#nodes.unbind();
    return false;
  }

  /** Restarts the requests of a node that is silent or knows no leader. The status may be 0. */
  async #probe(url: string): Promise<{ status: number; isWorking: boolean }> {
    const request = { method: "GET", path: "/v1/cluster/leader" } as const;
    const response = await this.#exchange(url, request, PROBE_TIMEOUT_MS).catch(() => undefined);
    const isWorking = response?.status === 200 && Boolean(pick(response.body, "leader"));
    if (isWorking) {
      this.#nodes.learn(url, response.header);
      this.#responded();
    }
    // Another status says nothing about the node's other requests.
    if (response && response.status !== 200) return { status: response.status, isWorking };
    for (const attempt of this.#attempts.values()) {
      if (attempt.url !== url) continue;
      if (isWorking) attempt.probedAt = now();
      else attempt.signal.abort(response ? new Error("the node knows no leader") : TIMED_OUT);
    }
    return { status: response?.status ?? 0, isWorking };
  }
}
