import { randomUUID } from "node:crypto";
import { onAbort } from "./abort";
import { checkCost } from "./cost";
import { FermataError, LeaseLost, messageOf, shown } from "./errors";
import { checkNoOptions } from "./options";
import type {
  PresetCost,
  Cost,
  FencingToken,
  Grant,
  PermitDemand,
  Report,
  SharedTime,
} from "./protocol";
import type { Session } from "./session";
import { holders, nextId } from "./thread";
import { now } from "./time";

/** What outlasts a permit when a throttled request waits for the next one. */
interface Origin {
  session: Session;
  lease: number;
  demand: PermitDemand;
  signal: AbortSignal | undefined;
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
  readonly #origin: Origin;
  readonly #validUntil: SharedTime | undefined;
  readonly #unfollow: (() => void) | undefined;
  /** Created on demand, because it is costly and most work never asks for it. */
  #controller: AbortController | undefined;
  readonly #report: Omit<Report, "outcome"> = {};
  #released: Promise<void> | undefined;

  /** @internal */
  static acquire(session: Session, demand: PermitDemand, signal?: AbortSignal): Promise<Permit> {
    const lease = nextId();
    const grant = session.call("acquire", [lease, demand], signal);
    return Permit.#granted({ session, lease, demand, signal }, grant);
  }

  static async #granted(origin: Origin, grant: Promise<Grant>): Promise<Permit> {
    const permit = new Permit(
      origin,
      await grant.catch((error) => {
        origin.session.failOpen(error, origin.demand.quota);
        return { id: randomUUID() };
      }),
    );
    // The caller gave up, or the permit was lost, while the grant was on its way.
    permit.#checkLease();
    if (permit.#controller?.signal.aborted) {
      await permit.end("unused");
      permit.signal.throwIfAborted();
    }
    return permit;
  }

  private constructor(origin: Origin, grant: Grant) {
    this.id = grant.id;
    this.fencingToken = grant.fencingToken;
    this.#origin = origin;
    this.#validUntil = grant.validUntil;
    const { signal } = origin;
    this.#unfollow = signal && onAbort(signal, () => this.#abort(signal.reason));
    holders.set(origin.lease, {
      lose: (reason) => this.#lose(reason),
      warnUnrenewed: (reason) => origin.session.warnUnrenewed(origin.demand.quota, reason),
      report: () => {
        this.beforeExit?.();
        return { ...this.#report, outcome: "failed" };
      },
    });
    for (const warning of grant.warnings ?? []) origin.session.warnRarely(warning);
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

  /** @internal */
  settleActual(actualCost: PresetCost): void {
    this.#report.actualCost = actualCost;
  }

  /** Reports the vendor's refusal. The release then pauses the quota for all its users. */
  throttled(retryAfterMs: number): void {
    this.#checkHeld();
    if (!Number.isFinite(retryAfterMs)) {
      throw new RangeError(`invalid retryAfterMs: got ${shown(retryAfterMs)}, expected a number`);
    }
    // A delay that was computed from a reset time can be negative.
    this.#report.throttledMs = Math.max(0, retryAfterMs);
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

  /** @internal */
  end(outcome: Report["outcome"]): Promise<void> {
    const { session, lease } = this.#origin;
    return (this.#released ??= session
      .release(lease, this.#detach(outcome))
      .catch((error: Error) => error.message)
      .then((warning) => {
        if (warning) session.warn(`releasing permit ${this.id}: ${warning}`);
      }));
  }

  /**
   * Releases a throttled permit and waits for the next one, keeping its place in the queue.
   * @internal
   */
  requeue(): Promise<Permit> {
    const { session, lease, demand, signal } = this.#origin;
    signal?.throwIfAborted();
    this.#released = Promise.resolve();
    const grant = session.call("acquire", [lease, demand, this.#detach("failed")], signal);
    return Permit.#granted(this.#origin, grant);
  }

  #detach(outcome: Report["outcome"]): Report {
    holders.take(this.#origin.lease);
    this.#unfollow?.();
    const { cost, actualCost, throttledMs } = this.#report;
    return { outcome, cost, actualCost, throttledMs };
  }

  #checkLease(): void {
    if (!this.#released && this.#validUntil && now() >= Atomics.load(...this.#validUntil)) {
      this.#lose("it was cancelled or its lease ran out");
    }
  }

  #lose(reason: string): void {
    if (this.#controller?.signal.aborted) return;
    this.#abort(new LeaseLost(`permit ${this.id} was lost: ${reason}`));
  }

  #abort(reason: unknown): void {
    (this.#controller ??= new AbortController()).abort(reason);
  }

  #checkHeld(): void {
    if (this.#released) throw new FermataError(`permit ${this.id} is already released`);
  }
}
