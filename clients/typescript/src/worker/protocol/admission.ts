// Takes only the jobs that a worker can begin. One handler can block the event loop that all need.
import { now } from "../../base/time";
import type { Ledger } from "./ledger";

/** After this long without a response from its event loop, a worker returns its offers. */
export const BLOCKED_MS = 500;
/** The jobs that are confirmed together wait if the first one blocks, so their number grows slowly. */
const JOBS_PER_WIDENING = 8;

export class Admission {
  #probedAt: number | undefined;
  #respondedAt = -Infinity;
  /** Since the event loop was last blocked. */
  #admitted = 0;

  constructor(
    private readonly ledger: Ledger,
    private readonly probe: () => void,
  ) {}

  get blockedMs(): number {
    return this.#probedAt === undefined ? 0 : now() - this.#probedAt;
  }

  get isBusy(): boolean {
    return this.blockedMs >= BLOCKED_MS;
  }

  /** Returns when to call it again. With `isWatching`, `blockedMs` stays current without offers. */
  update(isWatching: boolean): number {
    if (this.isBusy) {
      this.#admitted = 0;
      this.ledger.cancelTakeNext();
      this.ledger.dropOffers();
      return Infinity;
    }
    const isStale = isWatching && now() > this.#respondedAt + BLOCKED_MS;
    if (
      this.#probedAt === undefined &&
      (isStale || this.ledger.admissible(this.#width).length > 0)
    ) {
      this.#probedAt = now();
      this.probe();
    }
    return (this.#probedAt ?? Infinity) + BLOCKED_MS;
  }

  /** The event loop has had a turn. `inTransit` calls had not reached it then, and may block it. */
  onResponse(inTransit: number): void {
    [this.#probedAt, this.#respondedAt] = [undefined, now()];
    const width = this.#width - inTransit;
    // Offers come first, because they already hold slots.
    this.#admitted += this.ledger.admit(width);
    this.ledger.allowTakeNext(width);
  }

  /** Counts a job that `take_next` has brought. */
  onTaken(): void {
    this.#admitted++;
  }

  get #width(): number {
    return Math.max(1, Math.floor(this.#admitted / JOBS_PER_WIDENING));
  }
}
