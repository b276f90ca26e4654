// Tracks each attempt from its offer until its completion is acknowledged.
import type { Offer, Result, Stop } from "../../handlers/messages";
import type { Parents } from "./descendants";

/** Keeps a poll within the cluster's limit on a body, even if every result has a long description. */
const COMPLETIONS_MAX = 256;

export interface Reference {
  job: string;
  attempt: number;
}

export interface Running extends Reference {
  call: number;
  stop?: Stop;
  graceEnds?: number;
  isStale?: boolean;
  /** The processes that its stop may leave without a parent. */
  atRisk?: Parents;
  declinesRetry?: boolean;
}

export const keyOf = ({ job, attempt }: Reference) => `${attempt} ${job}`;
const referenceTo = ({ job, attempt }: Reference) => ({ job, attempt });

export class Ledger {
  readonly offers = new Map<string, Offer>();
  /** By job, because a job's next attempt waits for the handler of its last. */
  readonly running = new Map<string, Running>();
  readonly ended = new Map<string, Reference & Result & { requeue?: boolean }>();
  /** Failures in `ended` that a signal may yet turn into interruptions, and until when. */
  readonly withheld = new Map<string, number>();
  /** For each poll in flight, what was forgotten since. Its response may still offer or stop those. */
  readonly watchers = new Set<Set<string>>();
  /** The offers to confirm. */
  readonly #admitted = new Map<string, Offer>();
  /** Those whose confirmation was sent. */
  readonly #confirming = new Set<string>();

  get isEmpty(): boolean {
    return this.offers.size + this.running.size + this.ended.size === 0;
  }

  get hasReports(): boolean {
    return this.ended.size > this.withheld.size || this.#confirmable().length > 0;
  }

  holds(): Reference[] {
    const all = [...this.offers.values(), ...this.running.values(), ...this.ended.values()];
    return all.map(referenceTo);
  }

  runningOf({ job, attempt }: Reference): Running | undefined {
    const running = this.running.get(job);
    return running?.attempt === attempt ? running : undefined;
  }

  addOffer(offer: Offer): void {
    const key = keyOf(offer);
    if (this.offers.has(key) || this.ended.has(key) || this.runningOf(offer)) return;
    this.offers.set(key, offer);
  }

  /** The next offers, up to `width` with those that were admitted and have not begun. */
  admissible(width: number): [string, Offer][] {
    const next: [string, Offer][] = [];
    for (const [key, offer] of this.offers) {
      if (this.#admitted.size + next.length >= width) break;
      if (!this.#admitted.has(key) && !this.running.has(offer.job)) next.push([key, offer]);
    }
    return next;
  }

  admit(width: number): number {
    const next = this.admissible(width);
    for (const [key, offer] of next) this.#admitted.set(key, offer);
    return next.length;
  }

  /** The confirmations and completions for the next poll. */
  reports() {
    const started = this.#confirmable().map(referenceTo);
    for (const reference of started) this.#confirming.add(keyOf(reference));
    const due = [...this.ended].filter(([key]) => !this.withheld.has(key));
    return { started, completed: due.slice(0, COMPLETIONS_MAX).map(([, result]) => result) };
  }

  /** Returns when the next one is due. */
  releaseWithheld(time: number): number {
    // They are in the order of their times.
    for (const [key, until] of this.withheld) {
      if (time < until) return until;
      this.withheld.delete(key);
    }
    return Infinity;
  }

  decliningRetry(): Reference[] {
    return [...this.running.values()].filter((it) => it.declinesRetry).map(referenceTo);
  }

  awaitsRequeue(key: string): boolean {
    return this.ended.get(key)?.requeue === true;
  }

  takeOffer(key: string): Offer | undefined {
    const offer = this.offers.get(key);
    this.offers.delete(key);
    this.#admitted.delete(key);
    this.#confirming.delete(key);
    return offer;
  }

  /** Keeps those whose confirmation was sent, because the cluster may have accepted it. */
  dropOffers(): void {
    for (const key of this.offers.keys()) if (!this.#confirming.has(key)) this.takeOffer(key);
  }

  forget(key: string): void {
    this.takeOffer(key);
    this.ended.delete(key);
    this.withheld.delete(key);
    for (const forgotten of this.watchers) forgotten.add(key);
  }

  /** Lets a completion pass whose cost the cluster rejects. Returns false if it has none. */
  dropCost(key: string): boolean {
    const result = this.ended.get(key);
    return result?.cost !== undefined && delete result.cost;
  }

  #confirmable(): Offer[] {
    return [...this.#admitted.values()].filter((offer) => !this.running.has(offer.job));
  }
}
