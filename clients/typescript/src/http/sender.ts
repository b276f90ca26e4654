// Sends requests to the leader, and repeats them until one gets a final response.
import { setTimeout as sleep } from "node:timers/promises";
import { TIMED_OUT } from "../base/deadlines";
import { pick } from "../base/json";
import { Semaphore } from "../base/semaphore";
import { ABORTED, Signal } from "../base/signal";
import { Table } from "../base/table";
import {
  type ApiRequest,
  clusterView,
  type Connection,
  type LeaderRoute,
  type Sent,
} from "../base/thread-messages";
import { now } from "../base/time";
import { readKey } from "../config";
import { FermataError, messageOf, QuotaTimeout, Unavailable } from "../errors";
import { type ApiResponse, isFinal, isProxyRefusal, rejection } from "./api-response";
import { HandshakeError, headerLines } from "./connection";
import { Http, type HttpResponse } from "./connections";
import { hedged } from "./hedge";
import { Nodes } from "./nodes";
import { Outage, unavailable } from "./outage";
import {
  ATTEMPT_MS_MIN,
  ELECTION_MS,
  FAILOVER_MS,
  Failure,
  PAUSE_MS_MAX,
  pauseMs,
} from "./retries";
import { REPLACED, RESPONSE_MS, type Retry } from "./retries";

/** A frozen node looks like an idle long poll, so a node with slow requests is probed. */
const PROBE_AFTER_MS = 2000;
const PROBE_INTERVAL_MS = 1000;
const PROBE_TIMEOUT_MS = 2000;
/** When a response is this late, another node is asked who leads. */
const ASK_AFTER_MS = 300;
const ASK_INTERVAL_MS = 250;
const ASK_TIMEOUT_MS = 500;
/** The unavailable timeout may be longer than a timer allows. */
const HEDGED_MS_MAX = 3_600_000;
/** The connections for requests that cannot be batched. */
const LONE_REQUESTS_MAX = 64;
/** Between the repeats of a request that a proxy has refused. */
const REFUSED_PAUSE_MS_MIN = 100;
const REFUSED_PAUSE_MS_MAX = 1000;
const RECOVERY_CHECK_MS = 20;
const TIMEOUT_FIRST =
  "the call's timeout ended before the cluster responded; slow disks need a longer one";

export interface SentRequest extends Sent {
  response(signal: Signal): Promise<HttpResponse>;
}

interface AttemptOptions {
  /** The same request, if the application's thread has sent it already. */
  sent?: SentRequest;
  signal?: Signal;
  /** Replaces `RESPONSE_MS`. */
  responseMs?: number;
  /** Whether the node delays its response on purpose. Default: whether `responseMs` is long. */
  isLongPoll?: boolean;
  /** Called whenever the request may have reached a node. */
  onSent?: () => void;
  /** How long the request stays open, while copies are sent after `responseMs`. */
  hedgedMs?: number;
}

interface SendOptions extends AttemptOptions {
  /** When the caller began to wait, if that was earlier. */
  began?: number;
  /** The shortest time to keep trying, even if the cluster counts as unavailable. */
  persistMs?: number;
  /** Binds the request to the cluster of this epoch. */
  epoch?: number;
}

interface Attempt {
  url: string;
  sentAt: number;
  signal: Signal;
  isLongPoll: boolean;
}

export class Sender {
  /** Absent unless the client fails open. */
  readonly outage: Outage | undefined;
  /** When a request last failed to reach the cluster. */
  failedAt = -Infinity;
  readonly #lone = new Semaphore(LONE_REQUESTS_MAX);
  readonly #connection: Connection;
  readonly #nodes: Nodes;
  readonly #http: Http;
  readonly #attempts = new Table<Attempt>();
  #lastAttempt = 0;
  /** The configured nodes whose last TLS handshake failed, since any node last responded. */
  readonly #untrusted = new Map<string, string>();
  readonly #addressProbes = new Set<string>();
  #apiKey: string | undefined;
  #isProbing = false;
  #isSeeking = false;
  #respondedAt = -Infinity;
  /** The failures since a node last responded. */
  #failure: { message: string; firstAt: number; lastAt: number } | undefined;

  #route: LeaderRoute | undefined;

  constructor(
    connection: Connection,
    private readonly onRoute: (route: LeaderRoute | undefined) => void = () => {},
    private readonly onReplaced: () => void = () => {},
  ) {
    this.#connection = connection;
    this.#nodes = new Nodes(connection.urls, (url) => void this.#probeAddress(url));
    this.#http = new Http(connection.caCert);
    this.#apiKey = connection.apiKey;
    const probe = (request: ApiRequest) => this.#probeRecovery(request);
    if (connection.failsOpen) this.outage = new Outage(connection.unavailableTimeoutMs, probe);
  }

  /** The longest that a hedged request stays open. */
  get hedgedMs(): number {
    return Math.min(Math.max(this.#connection.unavailableTimeoutMs, ATTEMPT_MS_MIN), HEDGED_MS_MAX);
  }

  /** Whether a request has failed since a node last responded. */
  get isFailing(): boolean {
    return this.#failure !== undefined;
  }

  isReplaced(epoch: number | undefined): boolean {
    return epoch !== undefined && epoch !== this.#nodes.epoch;
  }

  /** What one cluster may have applied is never sent to its replacement. */
  throwIfReplaced(epoch: number | undefined): void {
    if (this.isReplaced(epoch)) throw unavailable(REPLACED);
  }

  sharesUrl(other: Sender): boolean {
    return this.#connection.urls.some((url) => other.#connection.urls.includes(url));
  }

  /** Repeats a request on its own route until it gets a final response. */
  send(request: ApiRequest, options: SendOptions = {}): Promise<ApiResponse> {
    const { signal = new Signal(), persistMs, began = now() } = options;
    return this.#lone.run(signal, async () => {
      const retry = this.begin(began, persistMs, now());
      for (let { epoch } = options; ;) {
        this.throwIfReplaced(epoch);
        const leftMs = Math.max(retry.limitMs - retry.failedMs, ATTEMPT_MS_MIN);
        const hedgedMs = Math.min(leftMs, this.hedgedMs);
        const outcome = await this.attempt(request, { ...options, hedgedMs });
        if (!(outcome instanceof Failure)) return outcome;
        if (request.method !== "GET") epoch ??= outcome.epoch;
        const error = this.charge(retry, outcome);
        if (error) throw error;
        await sleep(pauseMs(retry.failures));
      }
    });
  }

  /** Like `send`, but repeats the request for as long as a proxy responds with 429. */
  async insist(request: ApiRequest, options: SendOptions): Promise<ApiResponse> {
    for (let waitMs = REFUSED_PAUSE_MS_MIN; ; waitMs = Math.min(waitMs * 2, REFUSED_PAUSE_MS_MAX)) {
      const response = await this.send(request, options);
      if (!isProxyRefusal(response)) return response;
      await sleep(waitMs * (0.5 + Math.random() / 2));
      options.signal?.throwIfAborted();
    }
  }

  /** Runs a call that may fail open. */
  unlessDown<T>(quotaPath: string, signal: Signal, call: () => Promise<T>): Promise<T> {
    return this.outage ? this.outage.guard(quotaPath, signal, call) : call();
  }

  /** The error for a wait that ran out. `hasResponse` is whether the withdrawal got a response. */
  async timeoutError(quota: string, hasResponse: boolean, wasQueued = true): Promise<FermataError> {
    await this.#awaitRecovery();
    if (this.#failure) return this.unavailable();
    const isSilent = !hasResponse && (!wasQueued || this.#respondedAt < now() - RESPONSE_MS);
    if (isSilent) return new Unavailable(TIMEOUT_FIRST);
    return new QuotaTimeout(`quota "${quota}" had no room before the timeout`);
  }

  /** Gives the current failure, if any, the time of an election to end. */
  async #awaitRecovery(): Promise<void> {
    const limitMs = Math.min(ELECTION_MS, this.#connection.unavailableTimeoutMs);
    const endsAt = (this.#failure?.firstAt ?? 0) + limitMs;
    while (this.#failure && now() < endsAt && !this.outage?.isConfirmed)
      await sleep(RECOVERY_CHECK_MS);
  }

  /** A bad certificate is not an outage, so it must not fail open. */
  unavailable(cause = this.#failure?.message ?? TIMED_OUT.message): FermataError {
    const [handshake] = this.#untrusted.values();
    if (!handshake) return unavailable(cause);
    return new FermataError(`TLS handshake failed; check the URL and the CA: ${handshake}`);
  }

  /** Starts a call's retry timeout, which includes any outage while it waited in this process. */
  begin(began: number, persistMs = 0, countedAt: number): Retry {
    const limitMs = Math.max(persistMs, this.#connection.unavailableTimeoutMs);
    const outage = this.#failure;
    const failedMs = outage ? Math.max(0, outage.lastAt - Math.max(began, outage.firstAt)) : 0;
    if (failedMs > limitMs) throw this.unavailable();
    return { limitMs, failedMs, countedAt, failures: 0 };
  }

  /** Counts a failure against a call, and returns an error if the call must give up. */
  charge(retry: Retry, failure: Failure): FermataError | undefined {
    retry.failedMs += this.#countedSince(retry.countedAt);
    retry.countedAt = now();
    retry.failures++;
    // A node responds a little before the timeout, which leaves no time for another attempt.
    if (retry.failedMs < retry.limitMs - Math.min(PAUSE_MS_MAX, retry.limitMs / 8))
      return undefined;
    return (failure.error ??= this.unavailable(failure.message));
  }

  /** If every timeout is long past, this process was paused, and gets another attempt. */
  #countedSince(time: number): number {
    const elapsedMs = now() - time;
    const wasPaused = elapsedMs > this.hedgedMs + ATTEMPT_MS_MIN;
    return wasPaused ? this.#connection.unavailableTimeoutMs / 2 : elapsedMs;
  }

  /** Sends a request once, to the presumed leader. */
  async attempt(
    request: ApiRequest,
    { signal, responseMs = RESPONSE_MS, isLongPoll, onSent, hedgedMs, sent }: AttemptOptions,
  ): Promise<(ApiResponse & { url: string; epoch: number }) | Failure> {
    const attempt: Attempt = {
      url: sent?.url ?? this.#nodes.current,
      sentAt: sent?.sentAt ?? now(),
      signal: new Signal(),
      isLongPoll: isLongPoll ?? responseMs > FAILOVER_MS,
    };
    const { url, sentAt } = attempt;
    const key = this.#apiKey;
    const id = ++this.#lastAttempt;
    signal?.onAbort((reason) => this.#attempts.get(id)?.signal.abort(reason));
    signal?.throwIfAborted();
    this.#attempts.set(id, attempt);
    void this.#probeSlowNodes();
    if (!this.#isSeeking && !attempt.isLongPoll) void this.#seekSuccessor();
    const { epoch } = this.#nodes;
    let deliveries = 0;
    const send = async (url: string, waitMs: number, signal: Signal, sent?: SentRequest) => {
      this.throwIfReplaced(epoch);
      const noteSent = () => {
        deliveries++;
        onSent?.();
      };
      if (sent) noteSent();
      const response = await (sent
        ? within(waitMs, signal, sent.response(signal))
        : this.#exchange(url, request, waitMs, signal, noteSent));
      return { ...response, url, signal };
    };
    try {
      let pending = send(url, hedgedMs ?? responseMs, attempt.signal, sent);
      if (hedgedMs) {
        const delayMs = Math.min(responseMs, hedgedMs / 2);
        let next = url;
        const options = { delayMs, endsAt: sentAt + hedgedMs, isRead: request.method === "GET" };
        pending = hedged(pending, options, (it) =>
          send((next = this.#nodes.after(next)), hedgedMs, it),
        );
      }
      const response = await pending;
      const { status, body, header } = response;
      if (response.signal !== attempt.signal) attempt.signal.abort(ABORTED);
      if (response.url !== url) {
        this.#nodes.failed(url, true);
        this.#nodes.current = response.url;
      }
      if (status === 421) {
        deliveries--;
        const known = this.#nodes.epoch;
        this.#nodes.adopt(url, header("fermata-cluster"), this.#connection.unavailableTimeoutMs);
        if (this.#nodes.epoch !== known) this.onReplaced();
      } else this.#nodes.learn(response.url, header);
      if (!isFinal(status, body)) throw new Error(rejection(status, body).message);
      this.#responded();
      this.#updateRoute(response.url, response);
      if (status === 401 && this.#rereadKey() !== key) throw new Error("the API key was replaced");
      return { status, body, sentAt, epoch, url: response.url };
    } catch (error) {
      signal?.throwIfAborted();
      const failure = this.failed(url, error, hedgedMs ? sentAt : now());
      if (deliveries > 0) failure.epoch = epoch;
      return failure;
    } finally {
      this.#attempts.take(id);
    }
  }

  #exchange(
    url: string,
    request: ApiRequest,
    timeoutMs: number,
    signal = new Signal(),
    onSent?: () => void,
  ) {
    const { method, path, body } = request;
    const headers = this.#headers(request, timeoutMs);
    const response = this.#http.exchange(url, { method, path, body, headers }, signal, onSent);
    return within(timeoutMs, signal, response);
  }

  #headers({ body, idempotencyKey, prefer, traceparent }: Partial<ApiRequest>, timeoutMs: number) {
    return headerLines({
      authorization: this.#apiKey && `Bearer ${this.#apiKey}`,
      "content-type": body && "application/json",
      "idempotency-key": idempotencyKey,
      prefer,
      traceparent,
      "fermata-cluster": this.#nodes.clusterId,
      // A little shorter, so that a follower of a frozen leader responds before we give up on it.
      "fermata-timeout-ms": String(Math.round(timeoutMs - 100)),
    });
  }

  /** Lets the application reach a leader directly, if its responses keep the connection. */
  #updateRoute(url: string, { header, keepsAlive }: HttpResponse): void {
    const isLeader = header("fermata-members") && !header("fermata-leader");
    if (!keepsAlive || !isLeader || url !== this.#nodes.current || this.outage?.isSuspected)
      return this.#setRoute(undefined);
    const view = clusterView(header);
    if (this.#route?.url === url && this.#route.view === view) return;
    const headers = this.#headers({ body: "{}" }, this.hedgedMs);
    this.#setRoute({
      url,
      headers,
      view,
      epoch: this.#nodes.epoch,
      caCert: this.#connection.caCert,
    });
  }

  #setRoute(route: LeaderRoute | undefined): void {
    if (route !== this.#route) this.onRoute((this.#route = route));
  }

  #responded(): void {
    this.#respondedAt = now();
    this.#failure = undefined;
    this.#untrusted.clear();
  }

  /** Records a failure and moves on to another node. An outage would count from `since`. */
  failed(url: string, error: unknown, since: number): Failure {
    const message = `${url}: ${messageOf(error).trim()}`;
    this.#setRoute(undefined);
    this.#nodes.failed(url, error === TIMED_OUT);
    this.#nodes.probeOthers();
    const { seeds } = this.#nodes;
    if (error instanceof HandshakeError && seeds.includes(url)) this.#untrusted.set(url, message);
    else this.#untrusted.delete(url);
    if (this.#untrusted.size > 0) this.outage?.end();
    else this.outage?.requestFailed(message, now() - this.#countedSince(since));
    // A running client keeps trying, because the nodes may be in the middle of a renewal.
    const isFutile =
      this.#respondedAt === -Infinity && seeds.every((it) => this.#untrusted.has(it));
    if (isFutile) throw this.unavailable();
    this.failedAt = now();
    this.#failure = { message, firstAt: this.#failure?.firstAt ?? now(), lastAt: now() };
    return new Failure(message);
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
      if (slow.length > 0) this.#nodes.probeOthers();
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
      this.#nodes.probeOthers();
      const { url } = attempt;
      const other = this.#nodes.other(url);
      if (!other) continue;
      const { term } = this.#nodes;
      const path = `/v1/cluster/leader?after_term=${term}`;
      const asked = this.#exchange(other, { method: "GET", path }, ASK_TIMEOUT_MS);
      const leader = pick((await asked.catch(() => undefined))?.body, "leader");
      if (this.#nodes.follow(url, other, pick(leader, "term"), pick(leader, "url"))) {
        for (const it of this.#attempts.values()) if (it.url === url) it.signal.abort(TIMED_OUT);
      } else if (this.#nodes.term > term) {
        // With the current term, the next request waits for the election.
        askedAt = -Infinity;
      }
    }
    this.#isSeeking = false;
  }

  async #probeRecovery(request: ApiRequest): Promise<boolean> {
    // Callers must see a misconfiguration, so it ends the outage too.
    const outcome = await this.attempt(request, { hedgedMs: this.hedgedMs }).catch(() => undefined);
    return !(outcome instanceof Failure);
  }

  /** Finds out whether an address leads to our cluster. */
  async #probeAddress(url: string): Promise<void> {
    if (this.#addressProbes.has(url)) return;
    this.#addressProbes.add(url);
    const response = await this.#askForLeader(url);
    if (response && response.status !== 421) this.#nodes.responded(url);
    else this.#nodes.failed(url, false);
    await sleep(PAUSE_MS_MAX);
    this.#addressProbes.delete(url);
  }

  #askForLeader(url: string) {
    const request = { method: "GET", path: "/v1/cluster/leader" } as const;
    return this.#exchange(url, request, PROBE_TIMEOUT_MS).catch(() => undefined);
  }

  /** Restarts the requests of a node that is silent or knows no leader. */
  async #probe(url: string): Promise<void> {
    const response = await this.#askForLeader(url);
    const isWorking = response?.status === 200 && Boolean(pick(response.body, "leader"));
    if (isWorking) {
      this.#nodes.learn(url, response.header);
      this.#responded();
    }
    // Another status says nothing about the node's other requests.
    if (isWorking || (response && response.status !== 200)) return;
    for (const attempt of this.#attempts.values()) {
      if (attempt.url !== url) continue;
      attempt.signal.abort(response ? new Error("the node knows no leader") : TIMED_OUT);
    }
  }
}

/** Aborts `signal` unless the response arrives in time. */
async function within<T>(timeoutMs: number, signal: Signal, response: Promise<T>): Promise<T> {
  const timer = setTimeout(() => signal.abort(TIMED_OUT), timeoutMs);
  try {
    return await response;
  } finally {
    clearTimeout(timer);
  }
}
