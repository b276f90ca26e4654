// A worker's lease, which counts from when a poll was sent. Part of the state machine.
import { USABLE_SHARE } from "../../cluster/renewals";
import type { PollResponse } from "./events";

const EXIT_MARGIN_MS = 1000;

export class Lease {
  renewedAt = -Infinity;
  /** When handlers are told that the lease is ending. */
  usableUntil = Infinity;
  /** When no handler may run any more, which is `marginMs` before the end. */
  exitAt = Infinity;
  marginMs = 0;
  ends = Infinity;
  /** The silence after which the worker is offline. It is 0 until the first response. */
  workerTimeoutMs = 0;

  /** Returns false if the response is so late, as in a paused process, that no job may start. */
  renew(time: number, sentAt: number, response: PollResponse): boolean {
    const lengthMs = response.lease_ms;
    const usableUntil = sentAt + lengthMs * USABLE_SHARE;
    if (!(time < usableUntil)) return false;
    if (sentAt > this.renewedAt) {
      this.renewedAt = sentAt;
      this.usableUntil = usableUntil;
      this.ends = sentAt + lengthMs;
      this.marginMs = Math.min(EXIT_MARGIN_MS, lengthMs / 24);
      this.exitAt = this.ends - this.marginMs;
      this.workerTimeoutMs = response.server_timeout_ms;
    }
    return true;
  }
}
