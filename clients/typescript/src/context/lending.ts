// Lets a nested permit use the slot of an enclosing `run()`, which would otherwise wait for it while
// holding the slot that it needs. A permit names the innermost enclosing one, and the cluster does
// the rest.
//
// The `fermata exec` permits and `fermata worker` job that the process runs under enclose every
// `run()`.
import { AsyncLocalStorage } from "node:async_hooks";
import type { Level } from "../base/enclosing";
import type { Offer } from "../base/handler-messages";
import type { Grant } from "../base/thread-messages";
import { ApiError } from "../errors";

/** What lending needs of a client. */
export interface Session {
  readonly levels: readonly Level[];
  sharesCluster(other: this): boolean;
  warnRarely(message: string, key?: string): void;
}

/** Waits for a permit, which borrows from `lender`. */
type Request = (signal: AbortSignal | undefined, lender?: Lender) => Promise<Grant>;

/** The lenders of the enclosing callbacks, innermost first. */
const enclosing = new AsyncLocalStorage<Lender[]>();

const REFUSED = "it has ended, or belongs to another owner or cluster";
const CONSEQUENCE = "a permit that needs its slot will wait for it";

/**
 * The slot of a permit whose callback runs.
 * @internal
 */
export class Lender {
  /** Set for a worker's job. */
  readonly attempt: number | undefined;
  #isClosed = false;
  #isRunning = true;

  constructor(
    readonly session: Session,
    readonly quota: string,
    readonly tenant: string | undefined,
    readonly job: string,
    private readonly isHeld: () => boolean,
    /** False if this permit opted out, which says that the outer slots are in use. */
    readonly mayBorrow: boolean,
  ) {}

  get isRunning(): boolean {
    return this.#isRunning;
  }

  get isJob(): boolean {
    return this.attempt !== undefined;
  }

  covers(session: Session, quota: string): boolean {
    return quota !== "" && quota === this.quota && session.sharesCluster(this.session);
  }

  get mayLend(): boolean {
    return !this.#isClosed && this.isHeld();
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

  /** Stops lending. */
  close(): void {
    this.#isClosed = true;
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
    super(session, quota, tenant || undefined, job, () => job !== "", true);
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
    super(session, "", tenant ?? undefined, job, () => true, true);
    this.attempt = attempt;
  }

  override noteRefusal(): string {
    return "the handler's job";
  }
}

const lendersOfLevels = new WeakMap<readonly Level[], Lender[]>();

/**
 * The running callbacks and the handler's job around the caller, innermost first. A job with a tenant
 * stays after its end, so that work which outlives it does not go unbilled.
 * @internal
 */
export const openBlocks = () =>
  enclosing.getStore()?.filter((it) => it.isRunning || (it.isJob && it.tenant)) ?? [];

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
    private lenders: Lender[],
  ) {}

  /** Returns undefined unless a `run()` of the same cluster, or a level that may lend, encloses it. */
  static find(session: Session): Borrower | undefined {
    const lenders = [
      ...(enclosing.getStore() ?? []).filter((lender) => session.sharesCluster(lender.session)),
      ...processLenders(session).filter((lender) => lender.mayLend),
    ];
    if (lenders.length === 0) return undefined;
    const optedOut = lenders.findIndex((lender) => !lender.mayBorrow);
    return new Borrower(session, optedOut < 0 ? lenders : lenders.slice(0, optedOut + 1));
  }

  /** Waits for a permit. After a throttle, `requeue` waits with the job that it already has. */
  async acquire(
    signal: AbortSignal | undefined,
    submit: Request,
    requeue?: Request,
  ): Promise<Grant> {
    if (!requeue) this.#lender = this.lenders.find((lender) => lender.mayLend);
    const lender = this.#lender;
    try {
      return await (requeue ?? submit)(signal, lender);
    } catch (error) {
      if (!lender || !isBadLender(error)) throw error;
      this.session.warnRarely(
        `cannot borrow from ${lender.noteRefusal()}: ${REFUSED}; ${CONSEQUENCE}`,
      );
      this.lenders = this.lenders.filter((it) => it !== lender);
      return this.acquire(signal, submit);
    }
  }
}

const isBadLender = (error: unknown) =>
  error instanceof ApiError &&
  error.status === 400 &&
  ["borrows", "borrows_attempt"].includes(error.field ?? "");
