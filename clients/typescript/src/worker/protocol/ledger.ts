// The state of each attempt, from its offer until its completion has a result. Part of the state machine.
//
// offered ──► admitted ──► confirming ──► running ──┬──────────────────┬──► ended ──► forgotten
//    ├──── an offer that comes confirmed ────┤      ├──► uploading ────┤
//    └──► held, if it comes ahead ───────────┘      └──► withheld ─────┘
//           └──► returned ──► forgotten
import type { Offer, Stop } from "../../base/handler-messages";
import type { Completion, Reference } from "./events";
import type { Key, Reports } from "./orders";

export const COMPLETIONS_MAX = 256;
/** Of the values and descriptions in one poll. Proxies commonly limit a body to 1 MiB. */
const RESULTS_BYTES_MAX = 512 * 1024;
const CONFIRMATIONS_MAX = 4096;

type NotBegun = "offered" | "admitted" | "confirming" | "held" | "returned";
type State = NotBegun | "running" | "uploading" | "withheld" | "ended";

export const keyOf = ({ job, attempt }: Reference): Key => `${job}:${attempt}`;
const referencesTo = (entries: Entry[]) => entries.map((entry) => entry.reference);

/** One attempt. */
export class Entry {
  readonly reference: Reference;
  state: State = "offered";
  traceparent: string | undefined;
  /** Set if it came ahead. */
  heldUntil = Infinity;
  beganAt = 0;
  /** Until when its result may wait for those of held jobs. */
  reportBy = -Infinity;
  /** What its handler was told, in order. */
  stops: Stop[] | undefined;
  isKilled = false;
  /** Set once its handler has returned. */
  completion!: Completion;
  resultBytes = 0;
  /** Whether only its error declines a retry. An interruption undoes that, since it may be the cause. */
  isPermanent = false;
  withheldUntil = 0;

  constructor(
    readonly key: Key,
    public offer: Offer,
  ) {
    this.reference = { job: offer.job, attempt: offer.attempt };
  }

  get isOffer(): boolean {
    return this.state === "offered" || this.state === "admitted" || this.state === "confirming";
  }

  get hasBegun(): boolean {
    return !this.isOffer && this.state !== "held" && this.state !== "returned";
  }

  get awaitsRequeue(): boolean {
    return this.state === "ended" && this.completion.requeue === true;
  }
}

/** The map of each state has its entries in the order in which they have reached it. */
export class Ledger {
  readonly entries = new Map<Key, Entry>();
  readonly offered = new Map<Key, Entry>();
  /** A handler could begin, so the next report confirms them. */
  readonly admitted = new Map<Key, Entry>();
  /** The cluster may have accepted their confirmation. */
  readonly confirming = new Map<Key, Entry>();
  /** They came ahead, and wait for a free place. */
  readonly held = new Map<Key, Entry>();
  /** They must never begin, because the cluster may have requeued them. */
  readonly returned = new Map<Key, Entry>();
  readonly running = new Map<Key, Entry>();
  /** Successes whose children are being sent. */
  readonly uploading = new Map<Key, Entry>();
  /** Failures that a signal may yet turn into interruptions. */
  readonly withheld = new Map<Key, Entry>();
  readonly ended = new Map<Key, Entry>();
  /** Running attempts that wait for the cluster to store their declined retry. */
  readonly declining = new Map<Key, Entry>();
  /** Attempts that began and will get no result. The cluster might refund one that is not listed. */
  readonly abandoned: Reference[] = [];
  readonly #runningJobs = new Set<string>();
  /** The completions that have asked for the next job. Each may bring one that is confirmed already. */
  readonly #takingNext = new Set<Entry>();

  add(key: Key, offer: Offer): Entry {
    const entry = new Entry(key, offer);
    this.entries.set(key, entry);
    this.offered.set(key, entry);
    return entry;
  }

  move(entry: Entry, state: State): void {
    this.#leaveState(entry);
    entry.state = state;
    this[state].set(entry.key, entry);
    if (state === "running") this.#runningJobs.add(entry.reference.job);
  }

  remove(entry: Entry): void {
    this.#leaveState(entry);
    this.entries.delete(entry.key);
    this.#takingNext.delete(entry);
  }

  #leaveState(entry: Entry): void {
    this[entry.state].delete(entry.key);
    if (entry.state !== "running") return;
    this.#runningJobs.delete(entry.reference.job);
    this.declining.delete(entry.key);
  }

  /** A job's next attempt waits for the handler of its last. */
  canBegin(entry: Entry): boolean {
    return !this.#runningJobs.has(entry.reference.job);
  }

  holds(): Reference[] {
    return referencesTo([...this.entries.values()]).concat(this.abandoned);
  }

  /** For the request to leave. The cluster refunds the attempts that came confirmed and that it omits. */
  begun(): Reference[] | undefined {
    if (this.abandoned.length > 0) return undefined;
    return referencesTo([...this.entries.values()].filter((entry) => entry.hasBegun));
  }

  dropOffers(evenConfirming = false): void {
    for (const entry of this.offered.values()) this.remove(entry);
    for (const entry of this.admitted.values()) this.remove(entry);
    if (evenConfirming) for (const entry of this.confirming.values()) this.remove(entry);
  }

  /** The cluster requeues those that a draining worker does not list. */
  dropHeld(): void {
    for (const entry of [...this.held.values(), ...this.returned.values()]) this.remove(entry);
  }

  /** When the oldest held job must have begun. */
  get heldUntil(): number {
    return this.held.values().next().value?.heldUntil ?? Infinity;
  }

  /** Returns all of them, so that none overtakes an older one. */
  returnHeld(): void {
    for (const entry of this.held.values()) this.move(entry, "returned");
  }

  /** The held job that can begin next. The cluster has counted a place for each offer. */
  nextHeld(places: number): Entry | undefined {
    const taken = this.running.size + this.offered.size + this.admitted.size + this.confirming.size;
    return taken < places ? this.held.values().find((entry) => this.canBegin(entry)) : undefined;
  }

  /** Until when the results can wait for others. A report goes out once half of the held jobs have ended. */
  get reportBy(): number {
    const { held, ended } = this;
    if (ended.size === 0 || held.size <= ended.size || this.#hasOtherReports) return -Infinity;
    return ended.values().reduce((first, entry) => Math.min(first, entry.reportBy), Infinity);
  }

  /** Returns when the next one is due. */
  releaseWithheld(time: number): number {
    for (const entry of this.withheld.values()) {
      if (time < entry.withheldUntil) return entry.withheldUntil;
      this.move(entry, "ended");
    }
    return Infinity;
  }

  /** How many more jobs may be on their way to a handler. */
  #room(width: number): number {
    return Math.max(0, width - this.admitted.size - this.confirming.size - this.#takingNext.size);
  }

  /** The next offers, up to `width` with the jobs that are on their way already. */
  admissible(width: number): Entry[] {
    const [next, room] = [[] as Entry[], this.#room(width)];
    for (const entry of this.offered.values()) {
      if (next.length >= room) break;
      if (this.canBegin(entry)) next.push(entry);
    }
    return next;
  }

  admit(width: number): number {
    const entries = this.admissible(width);
    for (const entry of entries) this.move(entry, "admitted");
    return entries.length;
  }

  get hasReports(): boolean {
    return this.ended.size > 0 || this.#hasOtherReports;
  }

  get #hasOtherReports(): boolean {
    return this.returned.size + this.declining.size > 0 || this.#confirmable().length > 0;
  }

  #confirmable(): Entry[] {
    const entries = [...this.confirming.values(), ...this.admitted.values()];
    return entries.filter((entry) => this.canBegin(entry));
  }

  /** Skips those that do not fit in one poll. */
  dueResults(): Entry[] {
    const fitting = [];
    let room = RESULTS_BYTES_MAX;
    for (const entry of this.ended.values().take(COMPLETIONS_MAX)) {
      if (entry.resultBytes > room) continue;
      room -= entry.resultBytes;
      fitting.push(entry);
    }
    return fitting;
  }

  /** The completions ask for the next job, up to `width` with the jobs that are on their way already. */
  takeReports(results: Entry[], width: number): Reports {
    const confirmed = this.#confirmable().slice(0, CONFIRMATIONS_MAX);
    for (const entry of confirmed) this.move(entry, "confirming");
    // Offers that wait for room go first.
    const offers = this.admissible(width).length;
    const completed = results.map((entry) => {
      // An earlier report may have been applied, so its repeat must not ask for more.
      if (this.#room(width) > offers) this.#takingNext.add(entry);
      const takesNext = width > 0 && this.#takingNext.has(entry);
      return takesNext ? { ...entry.completion, take_next: true } : entry.completion;
    });
    const declined = referencesTo([...this.declining.values()].slice(0, CONFIRMATIONS_MAX));
    const no_retry = declined.length > 0 ? declined : undefined;
    const returned = this.returned.size > 0 ? referencesTo([...this.returned.values()]) : undefined;
    return { started: referencesTo(confirmed), completed, no_retry, returned };
  }
}
