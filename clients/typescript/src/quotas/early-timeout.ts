// Ends a wait early if a rate or backoff will outlast its timeout.
import { ABORTED, Signal } from "../base/signal";
import type { Cost } from "../base/thread-messages";
import { now } from "../base/time";
import { formatAmount, rateName } from "../base/wording";
import type { Cluster } from "../cluster/shared";
import { type Gate, readWhy, type Why } from "../cluster/why";
import { QuotaTimeout } from "../errors";
import { ADVICE } from "./reservation";

/** Most waits end before the first check, and thus need no request. */
const FIRST_CHECK_MS = 250;
const CHECK_PAUSE_MS_MAX = 30_000;
/** Running work may settle at any moment, and leave too little. */
const SETTLEMENT_PAUSE_MS = 2000;

/** Unlike after the cluster's own timeout, the job is still queued. */
export class EarlyTimeout extends QuotaTimeout {}

/** The checks of one job. */
export class TimeoutChecks {
  #awaitedGate: string | undefined;

  constructor(
    private readonly cluster: Cluster,
    private readonly job: string,
    private readonly deadline: number,
    private readonly costMax: Cost = {},
  ) {}

  /** Aborts `signal` once the job cannot start in time. Returns a function that stops this. */
  start(signal: Signal): () => void {
    const stopped = new Signal();
    let pauseMs = FIRST_CHECK_MS;
    const check = () => {
      void readWhy(this.cluster, this.job, stopped)
        .then((why) => this.#check(why))
        // The watch reports an outage.
        .catch(() => undefined)
        .then((error) => {
          if (stopped.reason) return;
          if (error) return signal.abort(error);
          const longestMs = this.#awaitedGate ? SETTLEMENT_PAUSE_MS : CHECK_PAUSE_MS_MAX;
          timer = setTimeout(check, (pauseMs = Math.min(pauseMs * 4, longestMs)));
        });
    };
    let timer = setTimeout(check, pauseMs);
    return () => {
      clearTimeout(timer);
      stopped.abort(ABORTED);
    };
  }

  /** The cluster's delay is the end of the period, although running work may make room far sooner. */
  explained(quota: string, error: unknown): unknown {
    if (!this.#awaitedGate || !(error instanceof QuotaTimeout)) return error;
    const cause = `running calls have reserved the rest of ${this.#awaitedGate}`;
    const message = `quota "${quota}" granted no permit: ${cause}, and did not end in time`;
    return new QuotaTimeout(message, SETTLEMENT_PAUSE_MS);
  }

  #check(why: Why): EarlyTimeout | undefined {
    const { gates = [], times_out_at } = why;
    if (!times_out_at) return undefined;
    const closed = gates.filter(({ open }) => !open);
    // Both times are the cluster's, so this machine's clock does not matter.
    const [last] = closed
      .map((it) => ({ ...it, lateMs: Date.parse(it.opens_at ?? "") - Date.parse(times_out_at) }))
      .filter(({ awaits_settlement, lateMs }) => !awaits_settlement && lateMs > 0)
      .sort((a, b) => b.lateMs - a.lateMs);
    const awaited = last ? undefined : closed.find((gate) => gate.awaits_settlement);
    this.#awaitedGate = awaited && rateName(awaited);
    if (!last) return undefined;
    let message = `${obstacle(why, last)} until ${last.opens_at}, which is after the timeout`;
    const hasRest = last.period && (last.window?.count ?? 0) < (last.max ?? 0);
    const worst = this.costMax[last.unit ?? ""];
    if (hasRest && !last.backoff_until && worst) {
      const amount = formatAmount(worst, last.unit);
      message += `; the call's worst case of ${amount} exceeds what is left; ${ADVICE}`;
    }
    return new EarlyTimeout(message, Math.ceil(Math.max(0, this.deadline - now()) + last.lateMs));
  }
}

function obstacle({ cause, gates = [] }: Why, gate: Gate): string {
  // With several closed rates, the cause may be about one that opens in time.
  const closedRates = gates.filter((each) => each.gate === "rate" && !each.open);
  if (cause && closedRates.length === 1) return `${cause.message}; the call cannot start`;
  return `${rateName(gate)} ${gate.backoff_until === gate.opens_at ? "backs off" : "has no room"}`;
}
