import { format } from "node:util";
import { parseResponse } from "../base/bigints";
import { checkCost } from "../base/costs";
import type { Reported } from "../base/handler-messages";
import { logEntry } from "../base/log-text";
import { checkBoolean, checkNames } from "../base/options";
import type { Cost, JobProgress } from "../base/thread-messages";
import type { Attempt } from "../context/attempt";
import { FermataError, guarded, messageOf, shown } from "../errors";
import { type SpawnedChild, type SpawnOptions, Spawns } from "./spawned";
import type { Step } from "./steps";

const COST_NAMES_MAX = 16;
const PROGRESS_MAX = Number.MAX_SAFE_INTEGER;
const THROTTLED_S_MAX = 366 * 86_400;

/** Only the submitter knows the shape of a job's params. `RunningJob<Params>` states it. */
// eslint-disable-next-line @typescript-eslint/no-explicit-any
export type AnyParams = any;

export interface RunningJobFields<Params = AnyParams> {
  id?: string | undefined;
  event?: string | undefined;
  params?: Params | undefined;
  tenant?: string | undefined;
  attempt?: number | undefined;
  scheduledAt?: Date | undefined;
  scheduledAtLocal?: string | undefined;
  firstRun?: string | undefined;
  steps?: Record<string, Partial<Step>> | undefined;
  signal?: AbortSignal | undefined;
}

type Steps = Record<string, Step>;

const FIELDS = [
  "id",
  "event",
  "params",
  "tenant",
  "attempt",
  "scheduledAt",
  "scheduledAtLocal",
  "firstRun",
  "steps",
  "signal",
];

export interface JobReport {
  /** The actual cost. */
  cost?: Cost | undefined;
  /**
   * The vendor's delay in seconds, or its `Retry-After` header. The job's quota or windows then back
   * off, and the job is requeued.
   */
  throttled?: number | string | undefined;
  /** Backs off only this window. */
  window?: string | undefined;
  /** Backs off only the job's tenant. */
  tenantOnly?: boolean | undefined;
  /**
   * False says that the job must not run again, and cannot be taken back. `report` then blocks the
   * event loop until the cluster has stored that, and throws `JobStopped` if the cluster cannot.
   */
  retry?: boolean | undefined;
}

/** One attempt of a job. A unit test can create one, and pass it to a handler. */
export class RunningJob<Params = AnyParams> {
  readonly id: string;
  readonly event: string;
  readonly params: Params;
  readonly tenant: string | undefined;
  /** Counts from 1. A start that was refunded has used a number too. */
  readonly attempt: number;
  /** The due time, if a schedule submitted the job. */
  readonly scheduledAt: Date | undefined;
  /** The same in RFC 3339 with the schedule's offset, so that it begins with the local date. */
  readonly scheduledAtLocal: string | undefined;
  /** For a step of a workflow, the ID of its run, or of the first run that this one reruns. */
  readonly firstRun: string | undefined;
  /** What `report` has recorded, in the form of the HTTP API. */
  readonly reported: Reported = {};
  /** For unit tests: the lines that `log` has recorded. A worker's job sends them instead. */
  readonly logged: string[] = [];
  /** For unit tests: the latest `progress`. A worker's job sends it instead. */
  reportedProgress: JobProgress | undefined;
  readonly #attempt: Attempt | undefined;
  #signal: AbortSignal | undefined;
  #spawns: Spawns | undefined;
  readonly #readSteps: (() => Promise<Steps>) | undefined;
  #steps: Promise<Steps> | undefined;
  /** The methods whose misuse has been logged. */
  #warned: Set<string> | undefined;

  constructor(fields?: RunningJobFields<Params>);
  /** @internal */
  constructor(fields: RunningJobFields<Params>, attempt: Attempt, readSteps?: () => Promise<Steps>);
  constructor(
    fields: RunningJobFields<Params> = {},
    attempt?: Attempt,
    readSteps?: () => Promise<Steps>,
  ) {
    if (!attempt) checkNames(fields, FIELDS);
    this.id = fields.id ?? "test";
    this.event = fields.event ?? "test";
    this.params = fields.params ?? ({} as Params);
    this.tenant = fields.tenant;
    this.attempt = fields.attempt ?? 1;
    this.scheduledAt = fields.scheduledAt;
    this.scheduledAtLocal = fields.scheduledAtLocal ?? fields.scheduledAt?.toISOString();
    this.#attempt = attempt;
    this.#signal = fields.signal;
    this.firstRun = fields.firstRun;
    this.#readSteps = readSteps;
    this.#steps = fields.steps && Promise.resolve(fields.steps as Steps);
  }

  /** Aborted with `JobStopped` once the job must stop. */
  get signal(): AbortSignal {
    return this.#attempt?.signal ?? (this.#signal ??= new AbortController().signal);
  }

  /** The W3C trace context of the job's submission. */
  get traceparent(): string | undefined {
    return this.#attempt?.traceparent;
  }

  /** @internal */
  get hasReturned(): boolean {
    return this.#attempt?.hasReturned ?? false;
  }

  /** The steps of its workflow that this one comes after, by node. They are read on first use. */
  get steps(): Promise<Record<string, Step>> {
    if (!this.#readSteps) return (this.#steps ??= Promise.resolve({}));
    return (this.#steps ??= this.#readSteps().catch((error) => {
      // The next use tries again.
      this.#steps = undefined;
      throw error;
    }));
  }

  /** What `spawn` has recorded, in the form of the HTTP API. */
  get spawned(): SpawnedChild[] {
    return parseResponse(`[${this.#spawns?.children.join() ?? ""}]`) as SpawnedChild[];
  }

  /**
   * Adds a child job. The children start once this attempt has succeeded, and the job ends when they
   * all have. If this throws, the attempt fails, even if the handler catches the error.
   */
  spawn(event: string, options: SpawnOptions = {}): void {
    this.addChild(event, () => options);
  }

  /**
   * Like `spawn`. An error of `readOptions` fails the attempt too.
   * @internal
   */
  addChild(event: string, readOptions: () => SpawnOptions): void {
    if (this.hasReturned) {
      throw new FermataError(`job ${this.id} cannot spawn, because its handler has returned`);
    }
    this.#spawns ??= new Spawns(this.#attempt?.skipsDelays);
    if (this.#attempt) this.#attempt.spawns = this.#spawns;
    this.#spawns.add(event, readOptions);
  }

  /**
   * Appends a line to the job's output, formatted as by `console.log`. It also works while the event
   * loop is blocked, and does nothing once the handler has returned.
   */
  log(...values: unknown[]): void {
    if (this.hasReturned) return;
    let text: string;
    try {
      text = format(...values);
    } catch (error) {
      return this.#warnOnce("log", () => `cannot format its arguments: ${messageOf(error)}`);
    }
    if (this.#attempt) this.#attempt.listener.onLog(text);
    else for (const line of text.toWellFormed().split("\n")) this.logged.push(line);
  }

  /**
   * Shows that `done` of `total` units are done, rounded to whole numbers from 0. It never throws, and a
   * tight loop may call it, because the worker sends only the latest, once a second.
   */
  progress(done: number, total: number): void {
    const wholeDone = toCount(done);
    const wholeTotal = toCount(total);
    if (Number.isNaN(wholeDone + wholeTotal)) {
      this.#warnOnce("progress", () => `got ${shown(done)} of ${shown(total)}, expected numbers`);
    } else if (!this.#attempt) this.reportedProgress = { done: wholeDone, total: wholeTotal };
    else if (!this.hasReturned) this.#attempt.listener.onProgress(wholeDone, wholeTotal);
  }

  /** A call that only informs must not fail the job. */
  #warnOnce(method: string, cause: () => string): void {
    if (this.#warned?.has(method)) return;
    (this.#warned ??= new Set()).add(method);
    const message = `job ${this.id}: ${method}() is ignored: ${guarded(cause) ?? "invalid arguments"}`;
    if (this.#attempt) this.#attempt.listener.warn(message);
    else console.warn(logEntry(message));
  }

  /** Throws `JobStopped` once the job must stop. It also works while the event loop is blocked. */
  check(): void {
    this.#attempt?.check();
    this.#signal?.throwIfAborted();
  }

  /** Adds to the job's result. A later report replaces only the values that it sets. */
  report(report: JobReport): void {
    checkNames(report, ["cost", "throttled", "window", "tenantOnly", "retry"]);
    const { throttled, window } = report;
    const cost = report.cost && { ...this.reported.cost, ...checkCost(report.cost) };
    if (cost && Object.keys(cost).length > COST_NAMES_MAX) {
      throw new RangeError(`invalid cost: expected up to ${COST_NAMES_MAX} units`);
    }
    if (window !== undefined && typeof window !== "string") {
      throw new TypeError(`invalid window: got ${shown(window)}, expected the ID of a window`);
    }
    // The cluster would reject it, along with the results of other jobs.
    for (const name of [window ?? "", ...Object.keys(cost ?? {})]) {
      if (!/\p{Surrogate}/u.test(name)) continue;
      const field = name === window ? "window" : "cost";
      throw new TypeError(`invalid ${field}: ${JSON.stringify(name)} has a lone surrogate`);
    }
    const tenant = checkBoolean("tenantOnly", report.tenantOnly);
    const scope = { ...(window && { window }), ...(tenant && { tenant }) };
    if (Object.keys(scope).length > (throttled === undefined ? 0 : 1)) {
      throw new TypeError("invalid window or tenantOnly: expected at most one, with throttled");
    }
    const retry = checkBoolean("retry", report.retry);
    if (throttled !== undefined) {
      this.reported.throttled = { retry_after_s: delayS(throttled), ...scope };
    }
    if (cost) this.reported.cost = cost;
    if (retry === undefined) return;
    if (retry && this.reported.retry === false) {
      this.#attempt?.listener.warn(
        `job ${this.id} has declined a retry, so retry: true has no effect`,
      );
      return;
    }
    this.reported.retry = retry;
    if (!retry) this.#attempt?.declineRetry();
  }
}

/** Returns NaN for what is no number. */
function toCount(count: unknown): number {
  if (typeof count !== "number" && typeof count !== "bigint") return NaN;
  return Math.min(Math.max(Math.round(Number(count)), 0), PROGRESS_MAX);
}

function delayS(throttled: number | string): number {
  let seconds = typeof throttled === "number" ? throttled : NaN;
  if (typeof throttled === "string" && throttled.trim()) {
    // `Date.parse` accepts almost anything, but every HTTP date has a time of day.
    const isDate = /\d:\d\d:\d/.test(throttled);
    seconds = isDate ? (Date.parse(throttled) - Date.now()) / 1000 : Number(throttled);
  }
  if (!Number.isNaN(seconds)) return Math.min(Math.max(seconds, 0), THROTTLED_S_MAX);
  throw new RangeError(
    `invalid throttled: got ${shown(throttled)}, expected seconds or an HTTP date`,
  );
}
