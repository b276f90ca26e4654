import { checkCost } from "../cost";
import { shown } from "../errors";
import { checkBoolean, checkNames } from "../options";
import type { Cost } from "../protocol";
import type { Attempt } from "./attempt";
import type { Reported } from "./messages";

const COST_NAMES_MAX = 16;
const THROTTLED_S_MAX = 366 * 86_400;

/** Only the submitter knows the shape of a job's params. `RunningJob<Params>` states it. */
// eslint-disable-next-line @typescript-eslint/no-explicit-any
export type AnyParams = any;

export interface RunningJobFields<Params = AnyParams> {
  id?: string;
  event?: string;
  params?: Params;
  tenant?: string;
  attempt?: number;
  scheduledAt?: Date;
  scheduledAtLocal?: string;
  signal?: AbortSignal;
}
const FIELDS = [
  "id",
  "event",
  "params",
  "tenant",
  "attempt",
  "scheduledAt",
  "scheduledAtLocal",
  "signal",
];

export interface JobReport {
  /** The actual cost. */
  cost?: Cost;
  /**
   * The vendor's delay in seconds, or its `Retry-After` header. The job's quota or windows then back
   * off, and the job is requeued.
   */
  throttled?: number | string;
  /** Backs off only this window. */
  window?: string;
  /** Backs off only the job's tenant. */
  tenantOnly?: boolean;
  /** False ends the job with this attempt. */
  retry?: boolean;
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
  /** What `report` has recorded, in the form of the HTTP API. */
  readonly reported: Reported = {};
  readonly #attempt: Attempt | undefined;
  #signal: AbortSignal | undefined;

  constructor(fields?: RunningJobFields<Params>);
  /** @internal */
  constructor(fields: RunningJobFields<Params>, attempt: Attempt);
  constructor(fields: RunningJobFields<Params> = {}, attempt?: Attempt) {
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
  }

  /** Aborted with `JobStopped` once the job must stop. */
  get signal(): AbortSignal {
    return this.#attempt?.signal ?? (this.#signal ??= new AbortController().signal);
  }

  /** The W3C trace context of the job's submission. */
  get traceparent(): string | undefined {
    return this.#attempt?.traceparent;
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
    this.reported.retry = retry;
    this.#attempt?.listener.onRetryReport(retry);
  }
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
