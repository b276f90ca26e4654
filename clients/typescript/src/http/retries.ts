// How long an attempt may take, and what a failed one leaves for the next.
import type { FermataError } from "../errors";

/** How long a node has to respond before another is tried, after the end of a long poll. */
export const RESPONSE_MS = 3000;
/** Long enough to give up on one silent node and ask another. */
export const FAILOVER_MS = RESPONSE_MS + 2000;
/** A failure at the end of a wait gets this long to pass, so that an election is no outage. */
export const ELECTION_MS = 2000;
/** The least time for an attempt, however little its call has left. */
export const ATTEMPT_MS_MIN = 1000;
export const REPLACED = "it was replaced by another at the same address";
const PAUSE_MS_MIN = 10;
export const PAUSE_MS_MAX = 250;

/** The pause before the next attempt, after that many failures in a row. */
export const pauseMs = (failures: number) =>
  Math.min(PAUSE_MS_MIN * 2 ** (failures - 1), PAUSE_MS_MAX) * (0.5 + Math.random() / 2);

/** An attempt after which a retry may help. */
export class Failure {
  /** The error of the calls that give up here. */
  error: FermataError | undefined;
  /** The epoch of the cluster that may have applied the request. */
  epoch: number | undefined;

  constructor(readonly message: string) {}
}

/** How long one call has been looking for a leader. */
export interface Retry {
  limitMs: number;
  failedMs: number;
  countedAt: number;
  failures: number;
}
