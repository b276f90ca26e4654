import { type Level, parseLevels } from "../base/enclosing";
import { logEntry } from "../base/log-text";
import type { QuotaDefinition } from "../base/quota-definition";
import { type Route, routing } from "../base/routing";
import type {
  ApiRequest,
  Connection,
  Demand,
  Operations,
  PackedReport,
} from "../base/thread-messages";
import { now } from "../base/time";
import { type FermataOptions, readConnection } from "../config";
import { currentAttempt } from "../context/attempt";
import { FermataError, Unavailable } from "../errors";
import { Declared } from "./declared";
import { begin, call, clusterIdentity, type Reply } from "./thread";
import { release, submit, takeNow } from "./ticks";

const FAIL_OPEN_WARNING_INTERVAL_MS = 10_000;
const WARNING_KEYS_MAX = 1000;
/** The operations that may wait long, and that end when a handler's job must stop. */
const WAITS: ReadonlySet<keyof Operations> = new Set(["acquire", "take", "wait", "persist"]);

/** What a client shares with its quotas, permits and jobs. */
export class Session {
  /** @internal */
  readonly declared: Declared = new Declared(this);
  /**
   * Whether it has no URL, so that it uses a test node if one runs.
   * @internal
   */
  readonly isRoutable: boolean;
  // Private, so that logging a client does not print its key.
  readonly #ownSettings: string;
  readonly #levels: Level[];
  #routed: { route: Route; settings: string } | undefined;
  readonly #failsOpen: boolean;
  readonly #options: FermataOptions;
  readonly #mutedUntil = new Map<string, number>();

  constructor(options: FermataOptions) {
    this.#options = options;
    this.#failsOpen = options.failOpen === true;
    this.isRoutable = options.url == null;
    const tests = routing();
    const route = this.#route ?? tests?.routes.find(({ url }) => url === options.url);
    const env = tests ? { ...tests.hidden, ...process.env } : process.env;
    this.#ownSettings = route
      ? this.#settingsFor(route)
      : JSON.stringify(readConnection(options, env));
    this.#levels = route ? [] : parseLevels(env.FERMATA_ENCLOSING);
  }

  /**
   * What the process runs under, innermost first. A test node knows none of it.
   * @internal
   */
  get levels(): readonly Level[] {
    return this.#levels.length > 0 && this.#route ? [] : this.#levels;
  }

  /** @internal */
  get usesTestNode(): boolean {
    return Boolean(this.#route ?? routing()?.routes.some(({ url }) => url === this.#options.url));
  }

  /**
   * Changes with the test node, and when another cluster replaces this one.
   * @internal
   */
  get clusterIdentity(): object {
    return clusterIdentity(this.#settings);
  }

  /** The test node that this client uses instead of its own cluster. */
  get #route(): Route | undefined {
    return this.isRoutable ? routing()?.routes.at(-1) : undefined;
  }

  get #settings(): string {
    const route = this.#route;
    if (!route && this.isRoutable && routing()) {
      // A call that outlives its test must not spend the developer's real quota.
      throw new FermataError("the test node has stopped; await this call, or call startNode()");
    }
    if (!route) return this.#ownSettings;
    if (this.#routed?.route !== route) this.#routed = { route, settings: this.#settingsFor(route) };
    return this.#routed.settings;
  }

  /** Keeps the caller's options, but no credentials and nothing from the environment. */
  #settingsFor({ url, id }: Route): string {
    const { unavailableTimeoutMs, failOpen } = this.#options;
    const connection = readConnection({ url, unavailableTimeoutMs, failOpen }, {});
    // Equal settings share what they know of a cluster, such as its ID.
    return JSON.stringify({ ...connection, testNode: id });
  }

  /** Whether two clients have a URL in common. */
  sharesCluster(other: Session): boolean {
    if (other === this) return true;
    const urlsOf = (session: Session) => (JSON.parse(session.#settings) as Connection).urls;
    const urls = urlsOf(this);
    return urlsOf(other).some((url) => urls.includes(url));
  }

  /** Keeps a quota for later test nodes, since a module defines it only once. */
  remember(quota: string, definition: QuotaDefinition): void {
    const definitions = this.#route && routing()?.definitions;
    if (!definitions || definitions.has(quota)) return;
    // A later node would reject a quota whose parent ended with its test.
    if (![definition.parents ?? []].flat().every((parent) => definitions.has(parent))) return;
    definitions.set(quota, JSON.parse(JSON.stringify(definition)) as QuotaDefinition);
  }

  call<K extends keyof Operations>(type: K, args: Operations[K][0], signal?: AbortSignal) {
    const send = (signal?: AbortSignal) => call(this.#settings, type, args, signal, this);
    const attempt = WAITS.has(type) ? currentAttempt() : undefined;
    if (!attempt) return send(signal);
    const waiting = attempt.interruptible(signal, send);
    if (type !== "wait") return waiting;
    attempt.listener.onJobWait(1);
    return waiting.finally(() => attempt.listener.onJobWait(-1));
  }

  /**
   * Starts a worker's polls, and returns the ID of that operation.
   * @internal
   */
  work(args: Operations["work"][0], onReply: (reply: Reply) => void) {
    return begin(this.#settings, "work", args, undefined, onReply);
  }

  /** A lease keeps its own cluster, so this works even after its test node has stopped. */
  release(lease: number, report: PackedReport, done: (warning: string | undefined) => void) {
    release(this.#routed?.settings ?? this.#ownSettings, lease, report, done);
  }

  submit(body: string, hasChosenId: boolean) {
    return submit(this.#settings, body, hasChosenId);
  }

  takeNow(path: string, demand: Demand, signal?: AbortSignal) {
    return takeNow(this.#settings, path, demand, signal);
  }

  request<T>(request: ApiRequest): Promise<T> {
    return this.call("request", [request]) as Promise<T>;
  }

  /**
   * In a handler, repeats the request until the job must stop, as it must before its lease ends.
   * @internal
   */
  requestForAttempt<T>(request: ApiRequest): Promise<T> {
    return this.call(currentAttempt() ? "persist" : "request", [request]) as Promise<T>;
  }

  warn(message: string, details?: string): void {
    const { logger } = this.#options;
    (typeof logger?.warn === "function" ? logger : console).warn(logEntry(message, details));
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

  warnUnrenewed(message: string): void {
    this.warnRarely(message, message, FAIL_OPEN_WARNING_INTERVAL_MS);
  }
}
