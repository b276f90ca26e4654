// A permit's cost that the caller does not state itself. `vendors` has the metered one.
import type { Estimate, Fitted, Settlement } from "../base/thread-messages";

/** It stays on the application's thread, and gives the other one plain data. */
export interface CostSource {
  estimate(): Estimate;
  /** Returns the warnings about how the leader has fitted the estimate. */
  warningsAbout(fitted: Fitted): string[];
  /** Returns the error for the caller. */
  explainRejection(error: unknown): unknown;
  /** What the attempt has cost, as far as it is known. */
  settlement(): Settlement;
  /** Forgets what the last attempt has cost. */
  reset(): void;
}
