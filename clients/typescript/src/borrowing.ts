// Lets a nested permit use the slot of an enclosing `run()`, which would otherwise wait for it while
// holding the slot that it needs. From format 5, a permit names the innermost enclosing one, and the
// cluster does the rest. An older cluster does not count borrowers, so there this module does.
//
// The `fermata exec` permits and `fermata worker` job that the process runs under enclose every
// `run()`.
import { AsyncLocalStorage } from "node:async_hooks";
import { follow } from "./abort";
import type { Level } from "./enclosing";
import { ApiError } from "./errors";
import type { Offer } from "./handlers/messages";
import type { Grant } from "./protocol";
import type { Session } from "./session";

/** Waits for a permit, which borrows from `lender`. */
type Request = (signal: AbortSignal | undefined, lender?: Lender) => Promise<Grant>;

/** The lenders of the enclosing callbacks, innermost first. */
const enclosing = new AsyncLocalStorage<Lender[]>();

/** The first format that lends each slot to one borrower at a time. */
const COUNTED_FORMAT = 5;

const TOO_OLD = "the cluster is too old";
const REFUSED = "it has ended, or belongs to another owner or cluster";
const CONSEQUENCE = "a permit that needs its slot will wait for it";

/** Ends the wait for an own slot. No caller sees it. */
const OFFERED = new Error("a lender's slot is free");

/**
 * The slot of a permit whose callback runs.
 * @internal
 */
export class Lender {
  /** Whether this process must keep a second borrower out. If not, `isLent` stays false. */
  readonly isExclusive: boolean;
  /** Set for a worker's job. */
  readonly attempt: number | undefined;
  isLent = false;
  /** The nested permits that wait for this slot or their own, oldest first. */
  readonly waiters = new Set<() => void>();
  #isClosed = false;
  #isRunning = true;
  #onReturn: (() => void) | undefined;

  constructor(
    readonly session: Session,
    readonly quota: string,
    readonly tenant: string | undefined,
    readonly job: string,
    private readonly isHeld: () => boolean,
    /** False if this permit opted out, which says that the outer slots are in use. */
    readonly mayBorrow: boolean,
    private readonly source: Lender | undefined,
    clusterFormat: number,
  ) {
    this.isExclusive = clusterFormat < COUNTED_FORMAT;
  }

  get isRunning(): boolean {
    return this.#isRunning;
  }

  get isJob(): boolean {
    return this.attempt !== undefined;
  }

  get isFree(): boolean {
    return !this.isLent && this.mayLend;
  }

  covers(session: Session, quota: string): boolean {
    return quota !== "" && quota === this.quota && session.sharesCluster(this.session);
  }

  get mayLend(): boolean {
    return !this.#isClosed && this.isHeld();
  }

  /** The permit that a borrower names. Format 4 checks only that one against its limits. */
  holderFor(quota: string): Lender {
    const source = this.isExclusive && quota !== this.quota ? this.source : undefined;
    return source?.holderFor(quota) ?? this;
  }

  async run<T>(work: () => T | PromiseLike<T>): Promise<T> {
    // A callback that schedules its successor must not build an endless list.
    const outer = openBlocks();
    try {
      return await enclosing.run([this, ...outer], work);
    } finally {
      this.#isRunning = false;
    }
  }

  /** Stops lending. The current borrower keeps the slot. */
  close(): void {
    this.#isClosed = true;
  }

  onReturn(listener: () => void): void {
    this.#onReturn = listener;
  }

  takeBack(): void {
    this.isLent = false;
    this.#onReturn?.();
    const [next] = this.waiters;
    next?.();
  }

  /** Returns its name for the warning. That has no ID, or each `run()` would log its own warning. */
  noteRefusal(): string {
    return `the enclosing permit of quota "${this.quota}"`;
  }
}

/** A permit or job that the whole process runs under. Only the cluster knows if it still runs. */
class ProcessLender extends Lender {
  override readonly attempt: number | undefined;

  constructor(session: Session, { quota, tenant, lender, attempt }: Level) {
    const job = lender ?? "";
    super(
      session,
      quota,
      tenant || undefined,
      job,
      () => job !== "",
      true,
      undefined,
      COUNTED_FORMAT,
    );
    this.attempt = attempt ?? undefined;
  }

  override noteRefusal(): string {
    this.close();
    return `job ${this.job}, which this process runs under`;
  }
}

/**
 * The job of a handler, which lends until the handler returns.
 * @internal
 */
export class JobLender extends Lender {
  override readonly attempt: number | undefined;

  constructor(session: Session, { job, attempt, tenant }: Offer) {
    super(session, "", tenant ?? undefined, job, () => true, true, undefined, COUNTED_FORMAT);
    this.attempt = attempt;
  }

  override noteRefusal(): string {
    return "the handler's job";
  }
}

const lendersOfLevels = new WeakMap<readonly Level[], Lender[]>();

/**
 * The running callbacks and the handler's job around the caller, innermost first.
 * @internal
 */
export const openBlocks = () => enclosing.getStore()?.filter((lender) => lender.isRunning) ?? [];

/**
 * Each client has its own, because the cluster may refuse one client and lend to another.
 * @internal
 */
export function processLenders(session: Session): Lender[] {
  const { levels } = session;
  if (levels.length === 0) return [];
  const lenders =
    lendersOfLevels.get(levels) ?? levels.map((level) => new ProcessLender(session, level));
  lendersOfLevels.set(levels, lenders);
  return lenders;
}

/**
 * A nested permit, from its first wait until its release.
 * @internal
 */
export class Borrower {
  /** Whose slot it has. */
  #lender: Lender | undefined;

  private constructor(
    private readonly session: Session,
    private readonly quota: string,
    private lenders: Lender[],
  ) {}

  /** Returns undefined unless a `run()` of the same cluster, or a level that may lend, encloses it. */
  static find(session: Session, quota: string): Borrower | undefined {
    const lenders = [
      ...(enclosing.getStore() ?? []).filter((lender) => session.sharesCluster(lender.session)),
      ...processLenders(session).filter((lender) => lender.mayLend),
    ];
    if (lenders.length === 0) return undefined;
    const optedOut = lenders.findIndex((lender) => !lender.mayBorrow);
    return new Borrower(session, quota, optedOut < 0 ? lenders : lenders.slice(0, optedOut + 1));
  }

  get lender(): Lender | undefined {
    return this.#lender;
  }

  /** Waits for a permit. After a throttle, `requeue` waits with the job that it already has. */
  async acquire(
    signal: AbortSignal | undefined,
    launch: Request,
    requeue?: Request,
  ): Promise<Grant> {
    if (!requeue) this.#borrow();
    const first = requeue ?? launch;
    try {
      if (this.#lender) return await first(signal, this.#lender.holderFor(this.quota));
      return await this.#raceOwnSlot(signal, first, launch);
    } catch (error) {
      const lender = this.#lender;
      // Offering the slot to the other waiters would only cost them their places in the queue.
      if (isUnsupported(error)) lender?.close();
      this.giveBack();
      if (!lender || !(isUnsupported(error) || isBadLender(error))) throw error;
      const cause = isUnsupported(error) ? TOO_OLD : REFUSED;
      this.session.warnRarely(
        `cannot borrow from ${lender.noteRefusal()}: ${cause}; ${CONSEQUENCE}`,
      );
      this.lenders = this.lenders.filter((it) => it !== lender);
      return this.acquire(signal, launch);
    }
  }

  giveBack(): void {
    const lender = this.#lender;
    this.#lender = undefined;
    lender?.takeBack();
  }

  #borrow(): boolean {
    this.#lender = this.lenders.find((lender) => lender.isFree);
    if (this.#lender) this.#lender.isLent = this.#lender.isExclusive;
    return this.#lender !== undefined;
  }

  /** Waits for an own slot, and changes to a lender's if that is free first. */
  async #raceOwnSlot(signal: AbortSignal | undefined, own: Request, launch: Request) {
    const controller = new AbortController();
    const unfollow = follow(signal, controller);
    const stopWaiting = () => this.lenders.forEach((lender) => lender.waiters.delete(onFree));
    const onFree = () => {
      if (!this.#borrow()) return;
      stopWaiting();
      controller.abort(OFFERED);
    };
    try {
      const granted = own(controller.signal);
      for (const lender of this.lenders) lender.waiters.add(onFree);
      // A lender may have become free while a throttled permit had its own slot.
      onFree();
      const grant = await granted;
      // The grant may have crossed an offer.
      this.giveBack();
      return grant;
    } catch (error) {
      if (error !== OFFERED) throw error;
    } finally {
      stopWaiting();
      unfollow();
    }
    // The abort has withdrawn the first job at no cost, so the rates are charged once.
    return launch(signal, this.#lender?.holderFor(this.quota));
  }
}

const isBadLender = (error: unknown) =>
  error instanceof ApiError &&
  error.status === 400 &&
  ["borrows", "borrows_attempt"].includes(error.field ?? "");

/** The node does not know a field, or the cluster's format is too old for the loan. */
const isUnsupported = (error: unknown) =>
  error instanceof ApiError && ["unknown_field", "membership_conflict"].includes(error.code);
