// Collects the takes that do not wait, so that those of one quota share a request.
import type { Outcomes, RateLeft, TakeList } from "../protocol";
import type { Cluster } from "./cluster";
import { ABORTED, Signal } from "./signal";
import { type Take, TakeRequests } from "./take-requests";

/** Beyond this many in flight, a list stays open until one has its response, or for `LINGER_MS`. */
const LISTS_IN_FLIGHT_MAX = 2;
const LINGER_MS = 5;

export interface Reporter {
  settle(call: number, outcome: Outcomes["tryTake"], count: number): void;
  /** Like `settle`, and cheaper if no neighbour has the same outcome. */
  grant(call: number, rate: RateLeft | undefined): void;
}

/** The takes of one tick. */
interface Operation {
  signal: Signal;
  reporter: Reporter;
  resolve: () => void;
  /** How many of its parts have not finished. */
  parts: number;
}

/** An operation's takes in one lane. It finishes when each has its outcome, or at an abort. */
interface Part {
  operation: Operation;
  left: number;
  /** Set once it is sent. */
  onFinished: (() => void) | undefined;
}

interface Call extends Take {
  part: Part;
}

/** The takes of one quota with the same priority and units. */
interface Lane {
  key: string;
  path: string;
  priority: number | undefined;
  units: string[];
  open: Call[];
  inFlight: number;
  timer?: NodeJS.Timeout;
}

export class TakeLists {
  readonly #lanes = new Map<string, Lane>();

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
      for (const [priority, units, tenants, amounts, counts] of lists) {
        const key = JSON.stringify([path, priority, units]);
        const lane = this.#lanes.get(key) ?? { key, path, priority, units, open: [], inFlight: 0 };
        this.#lanes.set(key, lane);
        const part = { operation, left: 0, onFinished: undefined };
        parts.push(part);
        for (let at = 0; at < tenants.length; at++) {
          const count = counts[at]!;
          lane.open.push({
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
        if (lane.inFlight < LISTS_IN_FLIGHT_MAX) this.#flush(lane);
        else lane.timer ??= setTimeout(() => this.#flush(lane), LINGER_MS);
      }
    });
  }

  #flush(lane: Lane): void {
    clearTimeout(lane.timer);
    lane.timer = undefined;
    const calls = lane.open.splice(0).filter((call) => !call.part.operation.signal.reason);
    if (calls.length > 0) this.#send(lane, calls);
    else if (lane.inFlight === 0) this.#lanes.delete(lane.key);
  }

  #send(lane: Lane, calls: Call[]): void {
    lane.inFlight++;
    const signal = new Signal();
    // The requests are repeated for as long as a caller waits.
    let parts = 0;
    const onFinished = () => {
      if (--parts > 0) return;
      signal.abort(ABORTED);
      lane.inFlight--;
      this.#flush(lane);
    };
    for (const { part } of calls) {
      if (!part.onFinished) parts++;
      part.onFinished = onFinished;
    }
    new TakeRequests(this.cluster, lane, signal, report).send(calls);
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
