import { randomUUID } from "node:crypto";
import { onAbort } from "../base/abort";
import { checkCost } from "../base/costs";
import { checkBoolean, checkNames, checkNoOptions } from "../base/options";
import {
  type Cost,
  type FencingToken,
  type Grant,
  type PackedReport,
  type PermitDemand,
  type Report,
} from "../base/thread-messages";
import { now } from "../base/time";
import type { Session } from "../cluster/session";
import { holders, nextId } from "../cluster/thread";
import { type Attempt, currentAttempt } from "../context/attempt";
import { Borrower, Lender } from "../context/lending";
import { FermataError, LeaseLost, messageOf, shown } from "../errors";
import type { CostSource } from "./cost-source";
import { describe } from "./outcome";
import { readLimits, type ResponseHeaders } from "./readings";

export type Release = (isRetried: boolean) => Promise<void>;

/** What outlasts a permit when a throttled request waits for the next one. */
interface Origin {
  session: Session;
  lease: number;
  demand: PermitDemand;
  /** Set unless the caller states the cost. */
  cost: CostSource | undefined;
  signal: AbortSignal | undefined;
  /** Set if the permit is nested, and may borrow. */
  borrower: Borrower | undefined;
  /** Set in a handler. */
  attempt: Attempt | undefined;
}

/** Waits with a new job, or with the throttled one that `report` is about. */
const request =
  ({ session, lease, demand }: Origin, report?: Report) =>
  (signal: AbortSignal | undefined, lender?: Lender) => {
    const { quota, cost, tenant, priority, waits, deadline, leaseS, estimate, traceparent } =
      demand;
    const { tenantSource } = demand;
    const extras =
      (estimate ?? traceparent ?? lender ?? tenantSource)
        ? {
            tenantSource,
            estimate,
            traceparent,
            borrows: lender?.job,
            borrowsAttempt: lender?.attempt,
          }
        : undefined;
    const json = cost && JSON.stringify(cost);
    return session.call(
      "acquire",
      [lease, report, quota, json, tenant, priority, waits, deadline, leaseS, extras],
      signal,
    );
  };

function pack(report: Report): PackedReport {
  for (const name in report) if (name !== "outcome" && name !== "cost") return { ...report };
  if (report.outcome !== "succeeded") return { ...report };
  return report.cost ? JSON.stringify(report.cost) : "";
}

/** The right to run one piece of work under a quota. */
export class Permit {
  /** The ID of its job. */
  readonly id: string;
  /** Absent if the client failed open. */
  readonly fencingToken: FencingToken | undefined;
  /**
   * Settles what is known so far, if the process ends first.
   * @internal
   */
  declare beforeExit: (() => void) | undefined;
  /**
   * Takes over the release of a failed attempt that the SDK may retry.
   * @internal
   */
  declare delayFailure: ((release: Release) => void) | undefined;
  readonly #origin: Origin;
  /** Undefined if the permit failed open, and so has no lease. */
  readonly #page: BigInt64Array | undefined;
  readonly #slot: number;
  readonly #tenant: string | undefined;
  readonly #unfollow: (() => void) | undefined;
  /** Created on demand, because it is costly and most work never asks for it. */
  #controller: AbortController | undefined;
  /** The outcome is "failed" until the work has ended. */
  readonly #report: Report = { outcome: "failed" };
  #released: Promise<void> | undefined;

  /** @internal */
  static acquire(
    session: Session,
    demand: PermitDemand,
    mayBorrow: boolean,
    signal?: AbortSignal,
    cost?: CostSource,
  ) {
    if (cost) demand.estimate = cost.estimate();
    const attempt = currentAttempt();
    if (attempt?.traceparent) demand.traceparent = attempt.traceparent;
    const borrower = mayBorrow ? Borrower.find(session) : undefined;
    const origin = { session, lease: nextId(), demand, cost, signal, borrower, attempt };
    const submit = request(origin);
    const wait = () => borrower?.acquire(signal, submit) ?? submit(signal);
    const { quota } = demand;
    // A call that does not wait still has the whole unavailable timeout to find the leader.
    const deadline = demand.waits ? demand.deadline : Infinity;
    return Permit.#granted(origin, session.declared.withQuota(quota, wait, { signal, deadline }));
  }

  static async #granted(origin: Origin, requested: Promise<Grant>): Promise<Permit> {
    let grant: Grant;
    try {
      grant = await requested;
    } catch (error) {
      origin.session.failOpen(origin.cost?.explainRejection(error) ?? error, origin.demand.quota);
      grant = [randomUUID()];
    }
    const permit = new Permit(origin, grant);
    // The caller gave up, or the permit was lost, while the grant was on its way.
    permit.#checkLease();
    if (permit.#controller?.signal.aborted) {
      await permit.end("unused");
      permit.signal.throwIfAborted();
    }
    return permit;
  }

  private constructor(origin: Origin, grant: Grant) {
    // Destructuring as an array would run its iterator.
    const { 0: id, 1: index, 2: ordinal = 0, 3: page, 4: slot = 0, 5: fitted } = grant;
    this.id = id;
    this.fencingToken = index === undefined ? undefined : { index, ordinal };
    this.#origin = origin;
    this.#page = page;
    this.#slot = slot;
    this.#tenant = grant[6] ?? origin.demand.tenant;
    const { signal } = origin;
    this.#unfollow = signal && onAbort(signal, () => this.#abort(signal.reason));
    holders.set(origin.lease, {
      lose: (reason) => this.#lose(reason),
      warnUnrenewed: (message) => origin.session.warnUnrenewed(message),
      report: () => {
        this.beforeExit?.();
        return this.#settledReport();
      },
    });
    if (fitted)
      origin.cost?.warningsAbout(fitted).forEach((warning) => origin.session.warnRarely(warning));
  }

  /**
   * Aborted with `LeaseLost` when the work must stop, or together with the caller's own signal.
   * Reading this property checks the lease, so it also works while the event loop is blocked.
   */
  get signal(): AbortSignal {
    this.#checkLease();
    return (this.#controller ??= new AbortController()).signal;
  }

  /** Replaces the estimated cost with the actual one. The release sends it. */
  settle(cost: Cost): void {
    this.#checkHeld();
    this.#report.cost = { ...this.#report.cost, ...checkCost(cost) };
  }

  /** Reports the vendor's refusal. The release then pauses the quota, or only this tenant. */
  throttled(retryAfterMs: number, options: { tenantOnly?: boolean | undefined } = {}): void {
    checkNames(options, ["tenantOnly"]);
    this.#checkHeld();
    if (!Number.isFinite(retryAfterMs)) {
      throw new RangeError(`invalid retryAfterMs: got ${shown(retryAfterMs)}, expected a number`);
    }
    this.#report.tenantOnly = checkBoolean("tenantOnly", options.tenantOnly);
    // A delay that was computed from a reset time can be negative.
    this.#report.throttledMs = Math.max(0, retryAfterMs);
  }

  /** Records a response's rate limit headers. The release reports them if the quota follows them. */
  reportLimits(headers: ResponseHeaders): void {
    this.#checkHeld();
    if (typeof headers !== "object" || headers === null || headers instanceof Response) {
      throw new TypeError("invalid headers: expected a response's headers");
    }
    const readings = readLimits(headers);
    if (readings.length > 0) this.#report.readings = readings;
  }

  /** @internal */
  noteResponse({ readings, refused }: Pick<Report, "readings" | "refused">): void {
    this.#report.readings = readings;
    this.#report.refused = refused;
  }

  /** Frees the slot. It never rejects, and further calls do nothing. */
  release(): Promise<void>;
  release(options?: unknown): Promise<void> {
    try {
      checkNoOptions(options);
    } catch (error) {
      // Throwing would leave the slot taken.
      this.#origin.session.warnRarely(`release(): ${messageOf(error)}; use settle() for a cost`);
    }
    return this.end("succeeded");
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.release();
  }

  /**
   * Calls `work`, whose nested permits may borrow the slot until `end`.
   * @internal
   */
  lendTo<T>(work: (permit: Permit) => T | PromiseLike<T>, mayBorrow: boolean): Promise<T> {
    const { session, demand } = this.#origin;
    const isHeld = () => !this.#released && this.#page !== undefined && !this.#hasExpired();
    const lender = new Lender(session, demand.quota, this.#tenant, this.id, isHeld, mayBorrow);
    return lender.run(() => work(this));
  }

  /**
   * Records a vendor's status as the failure, whatever then happens to the body.
   * @internal
   */
  noteFailedStatus(status: number): void {
    this.#report.failure = `HTTP ${status}`;
  }

  /** @internal */
  fail(error: unknown): Promise<void> {
    // Work that reports the vendor's refusal and then throws it has not failed.
    if (!this.#released && this.#report.throttledMs === undefined) {
      this.#report.failure ??= describe(error, this.#origin.signal);
    }
    return this.end("failed");
  }

  /** @internal */
  end(outcome: Report["outcome"]): Promise<void> {
    if (this.#released) return this.#released;
    this.#report.outcome = outcome;
    // The cluster must learn of a backoff at once.
    if (this.delayFailure && this.#report.failure && this.#report.throttledMs === undefined) {
      this.delayFailure((isRetried) => {
        if (isRetried) Object.assign(this.#report, { outcome: "failed", failure: undefined });
        return this.#free();
      });
      return (this.#released = Promise.resolve());
    }
    return (this.#released = this.#free());
  }

  #free(): Promise<void> {
    const { session, lease, cost } = this.#origin;
    this.#detach();
    const released = new Promise<string | undefined>((resolve) =>
      session.release(lease, cost ? this.#settledReport() : pack(this.#report), resolve),
    );
    const finish = (warning: string | undefined) => {
      if (warning) session.warn(`releasing permit ${this.id}: ${warning}`);
    };
    return released.then(finish, (error: Error) => finish(error.message));
  }

  /**
   * Releases a throttled permit and waits for the next one, keeping its place in the queue.
   * @internal
   */
  requeue(): Promise<Permit> {
    const { signal, borrower } = this.#origin;
    signal?.throwIfAborted();
    this.#released = Promise.resolve();
    this.#detach();
    const requeue = request(this.#origin, this.#settledReport());
    this.#origin.cost?.reset();
    const grant = borrower?.acquire(signal, request(this.#origin), requeue) ?? requeue(signal);
    return Permit.#granted(this.#origin, grant);
  }

  #settledReport(): Report {
    return { ...this.#report, ...this.#origin.cost?.settlement() };
  }

  #detach(): void {
    holders.take(this.#origin.lease);
    this.#unfollow?.();
  }

  #hasExpired(): boolean {
    return this.#page !== undefined && now() >= Atomics.load(this.#page, this.#slot);
  }

  #checkLease(): void {
    if (!this.#released && this.#hasExpired()) this.#lose("it was cancelled or its lease ran out");
  }

  #lose(reason: string): void {
    if (this.#controller?.signal.aborted) return;
    if (this.#origin.attempt) this.#origin.attempt.hasLostPermit = true;
    this.#abort(new LeaseLost(`permit ${this.id} was lost: ${reason}`));
  }

  #abort(reason: unknown): void {
    (this.#controller ??= new AbortController()).abort(reason);
  }

  #checkHeld(): void {
    if (this.#released) throw new FermataError(`permit ${this.id} is already released`);
  }
}
