// Ends a wait early if a rate or backoff will outlast its timeout.
import { QuotaTimeout } from "../errors";
import { now } from "../time";
import type { Cluster } from "./cluster";
import { ABORTED, Signal } from "./signal";
import { readWhy, type Why } from "./why";

/** Most waits end before the first check, and thus need no request. */
const FIRST_CHECK_MS = 250;
const CHECK_PAUSE_MS_MAX = 30_000;

/** Unlike after the cluster's own timeout, the job is still queued. */
export class EarlyTimeout extends QuotaTimeout {}

/** Aborts `signal` once the job cannot start by `deadline`. Returns a function that stops this. */
export function abortIfTooLate(cluster: Cluster, job: string, deadline: number, signal: Signal) {
  const stopped = new Signal();
  let pauseMs = FIRST_CHECK_MS;
  const check = () => {
    void readWhy(cluster, job, stopped)
      .then((why) => timeoutOf(why, deadline - now()))
      // The watch reports an outage.
      .catch(() => undefined)
      .then((error) => {
        if (stopped.reason) return;
        if (error) return signal.abort(error);
        timer = setTimeout(check, (pauseMs = Math.min(pauseMs * 4, CHECK_PAUSE_MS_MAX)));
      });
  };
  let timer = setTimeout(check, pauseMs);
  return () => {
    clearTimeout(timer);
    stopped.abort(ABORTED);
  };
}

function timeoutOf(
  { gates = [], times_out_at = "" }: Why,
  leftMs: number,
): EarlyTimeout | undefined {
  // Both times are the cluster's, so this machine's clock does not matter.
  const [last] = gates
    .map((gate) => ({
      ...gate,
      lateMs: Date.parse(gate.opens_at ?? "") - Date.parse(times_out_at),
    }))
    .filter(({ open, lateMs }) => !open && lateMs > 0)
    .sort((a, b) => b.lateMs - a.lateMs);
  if (!last) return undefined;
  const message = `${last.id} has no room until ${last.opens_at}, which is after the timeout`;
  return new EarlyTimeout(message, Math.ceil(Math.max(0, leftMs) + last.lateMs));
}
