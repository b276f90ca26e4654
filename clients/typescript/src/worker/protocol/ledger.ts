// Tracks each attempt from its offer until its completion is acknowledged.
import type { Offer, Result, Stop } from "../../base/handler-messages";
import { ABORTED, type Signal } from "../../base/signal";
import type { Parents } from "../handlers/descendants";
import type { SharedDecline } from "../handlers/shared-decline";
import { inParts, PART_BYTES_MAX, variableBytes } from "./bodies";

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

export interface Completion extends Reference, Omit<Result, "spawned" | "isPermanent"> {
  requeue?: boolean;
  children?: number;
}

/** Splits completions into those of one poll each. */
export const inPolls = (completions: Iterable<Completion>) =>
  inParts(completions, COMPLETIONS_MAX, variableBytes);

export const keyOf = ({ job, attempt }: Reference) => `${attempt} ${job}`;
const referenceTo = ({ job, attempt }: Reference) => ({ job, attempt });

export class Ledger {
  readonly offers = new Map<string, Offer>();
  /** By job, because a job's next attempt waits for the handler of its last. */
  readonly running = new Map<string, Running>();
  readonly ended = new Map<string, Completion>();
  /** Failures in `ended` that a signal may yet turn into interruptions, and until when. */
  readonly withheld = new Map<string, number>();
  /** Successes in `ended` whose children are being sent. */
  readonly uploading = new Map<string, Signal>();
  /** Those in `running` that wait for the cluster to store their declined retry. */
  readonly declining = new Map<string, [Reference, SharedDecline]>();
  /** For each poll in flight, what was forgotten since. Its response may still offer or stop those. */
  readonly watchers = new Set<Set<string>>();
  /** The offers to confirm. */
  readonly #admitted = new Map<string, Offer>();
  /** The results that may take another job. Each counts as an admitted offer. */
  readonly #takingNext = new Set<string>();
  /** The offers whose confirmation was sent, and the results that were. */
  readonly #sent = new Set<string>();
  /** Attempts that began and will get no result. The cluster might refund one that is not listed. */
  readonly #abandoned: Reference[] = [];

  /** `onForgotten` learns of each completion that is acknowledged or dropped. */
  constructor(private readonly onForgotten: (key: string) => void) {}

  get isEmpty(): boolean {
    return this.offers.size + this.running.size + this.ended.size === 0;
  }

  get hasReports(): boolean {
    const hasCompletions = this.ended.size > this.withheld.size + this.uploading.size;
    return hasCompletions || this.declining.size > 0 || this.#confirmable().length > 0;
  }

  holds(): Reference[] {
    return [...this.offers.values().map(referenceTo), ...this.begun()];
  }

  /** The attempts that have begun, and whose end the cluster has not acknowledged. */
  begun(): Reference[] {
    return [...this.running.values(), ...this.ended.values(), ...this.#abandoned].map(referenceTo);
  }

  abandon(attempt: Reference): void {
    this.#abandoned.push(attempt);
  }

  runningOf({ job, attempt }: Reference): Running | undefined {
    const running = this.running.get(job);
    return running?.attempt === attempt ? running : undefined;
  }

  has(attempt: Reference): boolean {
    const key = keyOf(attempt);
    return this.offers.has(key) || this.ended.has(key) || this.runningOf(attempt) !== undefined;
  }

  addOffer(offer: Offer): void {
    if (!this.has(offer)) this.offers.set(keyOf(offer), offer);
  }

  /** Whether a confirmed offer is new, and no handler of its job still runs. */
  canBegin(offer: Offer): boolean {
    return !this.running.has(offer.job) && !this.ended.has(keyOf(offer));
  }

  /** The next offers, up to `width` with those that were admitted and have not begun. */
  admissible(width: number): [string, Offer][] {
    const next: [string, Offer][] = [];
    for (const [key, offer] of this.offers) {
      if (next.length >= this.#room(width)) break;
      if (!this.#admitted.has(key) && !this.running.has(offer.job)) next.push([key, offer]);
    }
    return next;
  }

  admit(width: number): number {
    const next = this.admissible(width);
    for (const [key, offer] of next) this.#admitted.set(key, offer);
    return next.length;
  }

  /** Lets the results that are about to be sent take other jobs, as far as `width` has room. */
  allowTakeNext(width: number): void {
    for (const key of this.ended.keys()) {
      if (this.#room(width) <= 0) break;
      if (!this.#sent.has(key) && this.#isDue(key)) this.#takingNext.add(key);
    }
  }

  cancelTakeNext(): void {
    this.#takingNext.clear();
  }

  /** The confirmations, completions and declined retries for the next poll. */
  reports(mayTakeNext: boolean) {
    const started = this.#confirmable().map(referenceTo);
    for (const reference of started) this.#sent.add(keyOf(reference));
    const completed = [];
    let bytes = 0;
    for (const [key, result] of this.ended) {
      if (completed.length === COMPLETIONS_MAX || bytes >= PART_BYTES_MAX) break;
      if (!this.#isDue(key)) continue;
      bytes += variableBytes(result);
      this.#sent.add(key);
      const takesNext = mayTakeNext && this.#takingNext.has(key);
      completed.push(takesNext ? { ...result, take_next: true } : result);
    }
    const declined = Array.from(this.declining.values(), ([it]) => referenceTo(it));
    return { started, completed, no_retry: declined.length > 0 ? declined : undefined };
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

  /** Tells the attempt's handler. Returns false if that does not wait for the result. */
  endDecline(key: string, isStored: boolean): boolean {
    this.declining.get(key)?.[1].setResult(isStored);
    return this.declining.delete(key);
  }

  awaitsRequeue(key: string): boolean {
    return this.ended.get(key)?.requeue === true;
  }

  takeOffer(key: string): Offer | undefined {
    const offer = this.offers.get(key);
    if (!offer) return undefined;
    this.offers.delete(key);
    this.#admitted.delete(key);
    this.#sent.delete(key);
    return offer;
  }

  /** Keeps those whose confirmation was sent, because the cluster may have accepted it. */
  dropOffers(): void {
    for (const key of this.offers.keys()) if (!this.#sent.has(key)) this.takeOffer(key);
  }

  forget(key: string): void {
    this.takeOffer(key);
    if (this.ended.delete(key)) this.onForgotten(key);
    this.#sent.delete(key);
    this.#takingNext.delete(key);
    this.withheld.delete(key);
    this.endUpload(key);
    for (const forgotten of this.watchers) forgotten.add(key);
  }

  /** Returns the attempt's result, if its children were being sent. */
  endUpload(key: string): Completion | undefined {
    this.uploading.get(key)?.abort(ABORTED);
    return this.uploading.delete(key) ? this.ended.get(key) : undefined;
  }

  /** Replaces a value that the cluster may have rejected. Returns false if there is none. */
  dropValue(key: string): boolean {
    const result = this.ended.get(key);
    if (result?.value === undefined) return false;
    delete result.value;
    result.value_error = "the cluster rejected the result that had it";
    return true;
  }

  /** Lets a completion pass whose cost the cluster rejects. Returns false if it has none. */
  dropCost(key: string): boolean {
    const result = this.ended.get(key);
    return result?.cost !== undefined && delete result.cost;
  }

  /** Removes a part of a result that the cluster rejects. Returns its name, if one was left. */
  simplify(key: string): string | undefined {
    if (this.dropCost(key)) return "cost";
    if (this.dropValue(key)) return "value";
    const result = this.ended.get(key);
    if (result?.throttled) {
      delete result.throttled;
      // The vendor has refused the work, so the job must not succeed.
      result.code ||= 1;
      return "backoff";
    }
    if (result?.description === undefined) return undefined;
    delete result.description;
    return "description";
  }

  #isDue(key: string): boolean {
    return !this.withheld.has(key) && !this.uploading.has(key);
  }

  #room(width: number): number {
    return width - this.#admitted.size - this.#takingNext.size;
  }

  #confirmable(): Offer[] {
    return [...this.#admitted.values()].filter((offer) => !this.running.has(offer.job));
  }
}
