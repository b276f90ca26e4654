import { QueueFull } from "../errors";
import type { Demand } from "../protocol";
import type { Signal } from "./signal";
import { until } from "./tasks";

interface Lane {
  width: number;
  running: number;
  /** The most tasks that have run at once. */
  peak: number;
  /** Tasks that found the cluster's queue full. They go before those that wait. */
  returned: Set<() => void>;
  waiting: Set<() => void>;
}

/**
 * Each lane runs `width` tasks at once and the rest in order, so that a backlog delays no other.
 * A lane that overflows a queue of the cluster shrinks to `narrowWidth` until it is empty.
 */
export class Lanes {
  readonly #lanes = new Map<string, Lane>();

  constructor(
    private readonly width: number,
    private readonly narrowWidth = width,
  ) {}

  /** `deadline` ends only the wait for room. */
  async run<T>(key: string, signal: Signal, deadline: number, task: () => Promise<T>): Promise<T> {
    signal.throwIfAborted();
    let lane = this.#lanes.get(key);
    if (!lane) {
      lane = { width: this.width, running: 0, peak: 0, returned: new Set(), waiting: new Set() };
      this.#lanes.set(key, lane);
    }
    if (lane.running < lane.width) lane.peak = Math.max(lane.peak, ++lane.running);
    else await turn(lane.waiting, signal, deadline);
    for (;;) {
      const wasWide = lane.width > this.narrowWidth;
      let nextTurn;
      try {
        return await task();
      } catch (error) {
        if (!(error instanceof QueueFull && wasWide && lane.peak > this.narrowWidth)) throw error;
        lane.width = this.narrowWidth;
        nextTurn = turn(lane.returned, signal, deadline);
      } finally {
        this.#leave(key, lane);
      }
      await nextTurn;
    }
  }

  #leave(key: string, lane: Lane): void {
    const line = lane.returned.size > 0 ? lane.returned : lane.waiting;
    const [next] = line;
    if (next && lane.running <= lane.width) {
      line.delete(next);
      next();
    } else if (--lane.running === 0) {
      this.#lanes.delete(key);
    }
  }
}

function turn(line: Set<() => void>, signal: Signal, deadline: number): Promise<void> {
  const wait = (signal: Signal) =>
    new Promise<void>((resolve, reject) => {
      line.add(resolve);
      signal.onAbort((reason) => {
        line.delete(resolve);
        reject(reason);
      });
    });
  return until(deadline, signal, wait);
}

/** Requests share a lane only if the cluster would also serve them in order. */
export function laneOf(kind: "permit" | "take", { quota, tenant, priority }: Demand) {
  return JSON.stringify([kind, quota, tenant, priority]);
}
