// Decides which waiters of a quota are in the cluster's queue, which other processes need too.
// The rest wait in this process. Like a congestion window, the number that may be sent (`width`)
// halves when the queue is full and grows with each grant.
import { until } from "../base/deadlines";
import type { Signal } from "../base/signal";
import type { Demand } from "../base/thread-messages";
import { QueueFull, QuotaTimeout } from "../errors";

/** The groups that may have a waiter in the cluster: half of the default queue. */
const FIRST_MAX = 5000;
/** The waiters in the cluster besides the first of each group. */
const FURTHER_MAX = 256;
/** What a grant adds to `width`. It is small, so that the cluster's queue usually has room. */
const WIDENING_PER_GRANT = 1 / 8;
/** Groups with no waiter in the cluster try again in turn, since the others may wait for long. */
const RETRY_INTERVAL_MS = 1000;

/** Asks the cluster, and calls `onQueued` if it has to wait. Without that, it must not queue. */
export type Task<T> = (onQueued: (() => void) | undefined) => Promise<T>;

interface Waiter {
  place: number;
  resolve: (mayQueue: boolean) => void;
  reject: (error: Error) => void;
}

/** Waiters that the cluster would also serve in order. */
class Group {
  /** In the cluster, or on their way. */
  sent = 0;
  width = Infinity;
  /** Whether its first waiter is making an attempt that does not queue. */
  isTrying = false;
  /** Waiters that the cluster refused, in order. They go before the others. */
  readonly returned: Waiter[] = [];
  /** Created on demand, since most groups last for one request. */
  #waiting: Set<Waiter> | undefined;

  constructor(readonly key: string) {}

  get hasWaiters(): boolean {
    return this.returned.length > 0 || Boolean(this.#waiting?.size);
  }

  add(waiter: Waiter, isReturning: boolean): void {
    if (!isReturning) return void (this.#waiting ??= new Set()).add(waiter);
    const next = this.returned.findIndex((it) => it.place > waiter.place);
    this.returned.splice(next < 0 ? this.returned.length : next, 0, waiter);
  }

  remove(waiter: Waiter): boolean {
    if (this.#waiting?.delete(waiter)) return true;
    const at = this.returned.indexOf(waiter);
    if (at >= 0) this.returned.splice(at, 1);
    return at >= 0;
  }

  wakeFirst(mayQueue: boolean): void {
    const [waiter] = this.returned.length > 0 ? this.returned : (this.#waiting ?? []);
    if (waiter && this.remove(waiter)) waiter.resolve(mayQueue);
  }
}

/** A call's place in a line. */
export interface Ticket {
  line: Line;
  group: Group;
  place: number;
  /** Whether it may queue in the cluster, once its turn has come. */
  turn: Promise<boolean> | boolean;
  /** How many queued waiters had left when it entered. */
  dequeued: number;
}

export class Line {
  readonly #groups = new Map<string, Group>();
  /** The groups whose turn it is next: those with no waiter in the cluster, then the others. */
  readonly #absent = new Set<Group>();
  readonly #present = new Set<Group>();
  /** Groups with no waiter in the cluster whose tenant's queue is full. */
  readonly #paused = new Set<Group>();
  /** Refusals that are final unless a request in flight turns out to be queued. */
  readonly #undecided = new Map<Waiter, [Group, QueueFull]>();
  #width = Infinity;
  #sent = 0;
  #sentFirst = 0;
  /** How many waiters the cluster has queued, and how many of them have left. */
  #queued = 0;
  #dequeued = 0;
  #places = 0;
  #isRetryDue = false;

  constructor(private readonly onEmpty: () => void) {}

  /** The ticket must be passed to `run`. `deadline` ends the wait in this process. */
  enter(key: string, signal: Signal, deadline: number): Ticket {
    let group = this.#groups.get(key);
    if (!group) this.#groups.set(key, (group = new Group(key)));
    const place = this.#places++;
    const isFirst = !group.hasWaiters && !group.isTrying;
    let turn: Promise<boolean> | boolean;
    if (isFirst && this.#hasRoom(group)) turn = this.#admit(group, true);
    else if (isFirst && group.sent === 0) turn = this.#admit(group, false);
    else turn = this.#wait(group, place, signal, deadline);
    this.#file(group);
    return { line: this, group, place, turn, dequeued: this.#dequeued };
  }

  /** Runs `task` in its turn, and again while waiting can help. */
  async run<T>(ticket: Ticket, signal: Signal, deadline: number, task: Task<T>): Promise<T> {
    const { group, place } = ticket;
    for (let { turn } = ticket; ;) {
      const mayQueue = typeof turn === "boolean" ? turn : await turn;
      const dequeued = typeof turn === "boolean" ? ticket.dequeued : this.#dequeued;
      let isQueued = false;
      const onQueued = () => {
        if (!isQueued) this.#queued++;
        isQueued = true;
        if (this.#undecided.size === 0) return;
        this.#undecided.clear();
        this.#advance();
      };
      let isGranted = false;
      try {
        const result = await task(mayQueue ? onQueued : undefined);
        isGranted = true;
        return result;
      } catch (error) {
        if (!(error instanceof (mayQueue ? QueueFull : QuotaTimeout))) throw error;
        const full = mayQueue && error instanceof QueueFull ? error : undefined;
        if (full) this.#narrow(group, full);
        // A waiter that has left since may have been the cause.
        const hasOthers = this.#queued - Number(isQueued) > dequeued;
        turn = this.#wait(group, place, signal, deadline, true, hasOthers ? undefined : full);
      } finally {
        if (isQueued) this.#dequeued++;
        this.#leave(group, mayQueue, isGranted);
      }
    }
  }

  #wait(
    group: Group,
    place: number,
    signal: Signal,
    deadline: number,
    isReturning = false,
    refusal?: QueueFull,
  ): Promise<boolean> {
    const wait = (signal: Signal) =>
      new Promise<boolean>((resolve, reject) => {
        const waiter = { place, resolve, reject };
        group.add(waiter, isReturning);
        if (refusal) this.#undecided.set(waiter, [group, refusal]);
        signal.onAbort((reason) => this.#drop(group, waiter, reason));
      });
    return until(deadline, signal, wait);
  }

  #drop(group: Group, waiter: Waiter, error: Error): void {
    if (!group.remove(waiter)) return;
    waiter.reject(error);
    this.#file(group);
  }

  /** Limits the waiters in the cluster to half of those that its queue has accepted. */
  #narrow(group: Group, { isTenantLimit }: QueueFull): void {
    if (isTenantLimit) group.width = Math.floor(group.sent / 2);
    else this.#width = Math.max(1, Math.floor(this.#sent / 2));
  }

  #hasRoom(group: Group): boolean {
    if (this.#undecided.size > 0 || this.#sent + 1 > this.#width) return false;
    if (group.sent === 0) return this.#sentFirst < FIRST_MAX;
    return group.sent + 1 <= group.width && this.#sent - this.#sentFirst < FURTHER_MAX;
  }

  #admit(group: Group, mayQueue: boolean): boolean {
    group.isTrying = !mayQueue;
    if (mayQueue) {
      this.#sent++;
      if (group.sent++ === 0) this.#sentFirst++;
      group.width ||= 1;
    }
    return mayQueue;
  }

  /** Lets a group's first waiter go, and moves the group to the back. */
  #serve(group: Group, mayQueue: boolean): void {
    group.wakeFirst(this.#admit(group, mayQueue));
    this.#absent.delete(group);
    this.#present.delete(group);
    this.#paused.delete(group);
    this.#file(group);
  }

  #leave(group: Group, mayQueue: boolean, isGranted: boolean): void {
    if (mayQueue) {
      this.#sent--;
      if (--group.sent === 0) this.#sentFirst--;
      if (isGranted) this.#width += WIDENING_PER_GRANT;
      if (isGranted) group.width += WIDENING_PER_GRANT;
    } else {
      group.isTrying = false;
      if (isGranted && group.hasWaiters) this.#serve(group, this.#hasRoom(group));
    }
    this.#file(group);
    if (this.#sent === 0) this.#reopen();
    this.#advance();
  }

  /** With no waiter in the cluster, there is nothing to wait for. */
  #reopen(): void {
    for (const [waiter, [group, refusal]] of this.#undecided) {
      this.#width = group.width = Infinity;
      this.#drop(group, waiter, refusal);
    }
    this.#undecided.clear();
    for (const group of this.#paused) {
      group.width = 1;
      this.#file(group);
    }
  }

  #advance(): void {
    if (this.#absent.size + this.#present.size === 0) return;
    for (const turns of [this.#absent, this.#present]) {
      for (const group of turns) {
        if (!this.#hasRoom(group)) break;
        this.#serve(group, true);
      }
    }
  }

  /** Moves a group to the set that matches its state, or removes it if it is empty. */
  #file(group: Group): void {
    const { sent, width, isTrying, hasWaiters } = group;
    const isReady = hasWaiters && !isTrying;
    include(this.#absent, group, isReady && sent === 0 && width > 0);
    include(this.#paused, group, isReady && sent === 0 && width === 0);
    include(this.#present, group, isReady && sent > 0 && sent + 1 <= width);
    if (isReady && sent === 0) this.#scheduleRetry();
    if (hasWaiters || isTrying || sent > 0 || this.#groups.get(group.key) !== group) return;
    this.#groups.delete(group.key);
    if (this.#groups.size === 0) this.onEmpty();
  }

  #scheduleRetry(): void {
    if (!this.#isRetryDue) setTimeout(this.#retryAbsent, RETRY_INTERVAL_MS);
    this.#isRetryDue = true;
  }

  readonly #retryAbsent = () => {
    this.#isRetryDue = false;
    for (const turns of [this.#paused, this.#absent]) {
      const [group] = turns;
      if (group && this.#undecided.size === 0) this.#serve(group, this.#hasRoom(group));
    }
    if (this.#paused.size + this.#absent.size > 0) this.#scheduleRetry();
  };
}

function include<T>(set: Set<T>, item: T, isIncluded: boolean): void {
  if (isIncluded) set.add(item);
  else if (set.size > 0) set.delete(item);
}

/** Takes and a lender's borrowers do not wait behind permits that need other slots. */
export const groupOf = (
  kind: `permit ${string}` | `borrower ${string}` | "take",
  { tenant, priority }: Pick<Demand, "tenant" | "priority">,
) => `${kind} ${priority ?? ""} ${tenant ?? ""}`;
