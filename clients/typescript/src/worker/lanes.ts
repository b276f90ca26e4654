import { onAbort } from "../abort";
import type { Demand } from "../protocol";

const LANE_WIDTH = 64;

/**
 * Bounds the number of connections. Each lane runs `LANE_WIDTH` tasks at once and the rest in
 * order, so that a backlog in one lane delays no other.
 */
export class Lanes {
  readonly #lanes = new Map<string, { running: number; waiting: Set<() => void> }>();

  async run<T>(key: string, signal: AbortSignal | undefined, task: () => Promise<T>): Promise<T> {
    const leave = await this.enter(key, signal);
    return task().finally(leave);
  }

  /** Waits for room, and returns the function that leaves the lane. */
  async enter(key: string, signal: AbortSignal | undefined): Promise<() => void> {
    signal?.throwIfAborted();
    const lane = this.#lanes.get(key) ?? { running: 0, waiting: new Set<() => void>() };
    this.#lanes.set(key, lane);
    if (lane.running < LANE_WIDTH) {
      lane.running++;
    } else {
      await new Promise<void>((resolve, reject) => {
        const enter = () => {
          unsubscribe();
          resolve();
        };
        lane.waiting.add(enter);
        const unsubscribe = onAbort(signal, () => {
          lane.waiting.delete(enter);
          reject(signal?.reason as Error);
        });
      });
    }
    return () => {
      const [next] = lane.waiting;
      if (next) {
        lane.waiting.delete(next);
        next();
      } else if (--lane.running === 0) {
        this.#lanes.delete(key);
      }
    };
  }
}

/** Requests share a lane only if the cluster would also serve them in order. */
export function laneOf(kind: "permit" | "take", { quota, tenant, priority, waits }: Demand) {
  return JSON.stringify([kind, quota, tenant, priority, waits]);
}
