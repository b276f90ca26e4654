// Collects the takes that do not wait, so that those of one quota share a request.
import { ABORTED, Signal } from "../base/signal";
import type { Outcomes, RateLeft, TakeList } from "../base/thread-messages";
import type { Cluster } from "./shared";
import { type Take, TakeRequests } from "./take-requests";

/** Beyond this many in flight, takes are buffered until a response arrives, or for `LINGER_MS`. */
const LISTS_IN_FLIGHT_MAX = 2;
const LINGER_MS = 5;

export interface Reporter {
  settle(call: number, outcome: Outcomes["tryTake"], count: number): void;
  /** Like `settle`, but cheaper when each take has a different outcome. */
  grant(call: number, rate: RateLeft | undefined): void;
}

/** The takes that the application started in one turn of its event loop. */
interface Operation {
  signal: Signal;
  reporter: Reporter;
  resolve: () => void;
  /** How many of its parts have not finished. */
  parts: number;
}

/** An operation's takes in one buffer. It finishes when each has its outcome, or at an abort. */
interface Part {
  operation: Operation;
  left: number;
  /** Set once it is sent. */
  onFinished: (() => void) | undefined;
}

interface Call extends Take {
  part: Part;
}

/** Collects the takes of one quota with the same priority and units. */
interface TakeBuffer {
  key: string;
  path: string;
  priority: number | undefined;
  units: string[];
  isInherited: boolean;
  pending: Call[];
  inFlight: number;
  timer?: NodeJS.Timeout;
}

export class TakeLists {
  readonly #buffers = new Map<string, TakeBuffer>();

  constructor(private readonly cluster: Cluster) {}

  /** Resolves once every take has its outcome. */
  add(path: string, lists: TakeList[], signal: Signal, reporter: Reporter): Promise<void> {
    return new Promise((resolve, reject) => {
      const operation = { signal, reporter, resolve, parts: lists.length };
      const parts: Part[] = [];
      signal.onAbort((reason) => {
        for (const part of parts) if (part.left > 0) part.onFinished?.();
        reject(reason);
      });
      let number = 0;
      for (const [priority, units, tenants, amounts, counts, isInherited] of lists) {
        const key = JSON.stringify([path, priority, units, isInherited]);
        const buffer = this.#buffers.get(key) ?? {
          key,
          path,
          priority,
          units,
          isInherited,
          pending: [],
          inFlight: 0,
        };
        this.#buffers.set(key, buffer);
        const part = { operation, left: 0, onFinished: undefined };
        parts.push(part);
        for (let at = 0; at < tenants.length; at++) {
          const count = counts[at]!;
          buffer.pending.push({
            tenant: tenants[at],
            amounts,
            offset: at * units.length,
            count,
            number,
            part,
          });
          part.left += count;
          number += count;
        }
        if (buffer.inFlight < LISTS_IN_FLIGHT_MAX) this.#flush(buffer);
        else buffer.timer ??= setTimeout(() => this.#flush(buffer), LINGER_MS);
      }
    });
  }

  #flush(buffer: TakeBuffer): void {
    clearTimeout(buffer.timer);
    buffer.timer = undefined;
    const calls = buffer.pending.splice(0).filter((call) => !call.part.operation.signal.reason);
    if (calls.length > 0) this.#send(buffer, calls);
    else if (buffer.inFlight === 0) this.#buffers.delete(buffer.key);
  }

  #send(buffer: TakeBuffer, calls: Call[]): void {
    buffer.inFlight++;
    const signal = new Signal();
    // The requests are repeated for as long as a caller waits.
    let parts = 0;
    const onFinished = () => {
      if (--parts > 0) return;
      signal.abort(ABORTED);
      buffer.inFlight--;
      this.#flush(buffer);
    };
    for (const { part } of calls) {
      if (!part.onFinished) parts++;
      part.onFinished = onFinished;
    }
    new TakeRequests(this.cluster, buffer, signal, report).send(calls);
  }
}

function report(
  { part, number, count }: Call,
  outcome: Outcomes["tryTake"],
  isShared: boolean,
): void {
  const { operation } = part;
  if (operation.signal.reason) return;
  if (isShared || outcome[0]) operation.reporter.settle(number, outcome, count);
  else operation.reporter.grant(number, outcome[1]);
  if ((part.left -= count) > 0) return;
  if (--operation.parts === 0) operation.resolve();
  part.onFinished?.();
}
