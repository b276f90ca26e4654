// Tells the state machine how many jobs can begin. One handler can block the event loop that all need.
import type { Machine } from "./machine";

/** After this long without a response from its event loop, a worker returns its offers. */
const BLOCKED_MS = 500;
/** After this long, its completions ask for no further job. */
const SLOW_MS = 100;
/** The jobs that are confirmed together wait if the first one blocks, so their number grows slowly. */
const JOBS_PER_WIDENING = 8;

/** Admits offers only when the event loop has just had a turn. */
export class Admission {
  /** Since when a response is due. */
  #probedAt: number | undefined;
  #respondedAt = -Infinity;
  /** Since the event loop was last blocked. */
  #admitted = 0;
  /** The calls that had not reached the event loop by its last response, and may block it. */
  #inTransit = 0;

  constructor(
    private readonly machine: Machine,
    private readonly probe: () => void,
  ) {}

  noteStart(cameConfirmed: boolean): void {
    this.#inTransit++;
    if (cameConfirmed) this.#admitted++;
  }

  /** A response follows each result, as it does a probe. */
  noteResult(time: number): void {
    this.#probedAt ??= time;
  }

  onResponse(time: number, inTransit: number): void {
    [this.#probedAt, this.#respondedAt, this.#inTransit] = [undefined, time, inTransit];
    this.#admitted += this.machine.onAdmit(this.#width - inTransit);
  }

  /** Precedes each tick. Returns when to call it again. */
  update(time: number): number {
    const { machine } = this;
    // An overdue handler ends the process sooner if it blocks the others.
    const mustRefresh = machine.graceEnds.size > 0 && time > this.#respondedAt + BLOCKED_MS;
    const hasOffers = () => machine.ledger.admissible(this.#width).length > 0;
    // Only a response says that the calls in transit have arrived.
    const hasHeld = () => this.#inTransit > 0 && machine.ledger.nextHeld(machine.places);
    if (this.#probedAt === undefined && (mustRefresh || hasOffers() || hasHeld())) {
      this.#probedAt = time;
      this.probe();
    }
    const blockedMs = time - (this.#probedAt ?? time);
    if (blockedMs >= BLOCKED_MS) {
      this.#admitted = 0;
      machine.onRoom({ offers: 0, nextJobs: 0, isBusy: true, blockedMs });
      return Infinity;
    }
    const nextJobs = blockedMs < SLOW_MS ? Math.max(0, this.#width - this.#inTransit) : 0;
    machine.onRoom({ offers: 0, nextJobs, isProbing: this.#probedAt !== undefined });
    return (this.#probedAt ?? Infinity) + BLOCKED_MS;
  }

  get #width(): number {
    return Math.max(1, Math.floor(this.#admitted / JOBS_PER_WIDENING));
  }
}
