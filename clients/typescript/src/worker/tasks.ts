// Deadlines, and work that the process waits for when it exits.
import { follow } from "../abort";
import { CLEANUP_MS } from "../protocol";
import { now } from "../time";

/** The abort reason of `until`. */
export const TIMED_OUT = new Error("no response in time");

const tasks = new Set<Promise<unknown>>();

export function track<T>(task: Promise<T>): Promise<T> {
  const settled: Promise<unknown> = task.catch(() => {}).then(() => tasks.delete(settled));
  tasks.add(settled);
  return task;
}

export async function allFinished(): Promise<void> {
  while (tasks.size > 0) await Promise.all(tasks);
}

/** Runs `work` with a signal that follows `signal`, and is aborted at `deadline`. */
export async function until<T>(
  deadline: number,
  signal: AbortSignal | undefined,
  work: (signal: AbortSignal) => Promise<T>,
): Promise<T> {
  const controller = new AbortController();
  const unfollow = follow(signal, controller);
  const expire = () => controller.abort(TIMED_OUT);
  const timer = deadline < Infinity ? setTimeout(expire, Math.max(0, deadline - now())) : undefined;
  try {
    return await work(controller.signal);
  } catch (error) {
    controller.signal.throwIfAborted();
    throw error;
  } finally {
    clearTimeout(timer);
    unfollow();
  }
}

/** Waits for a cleanup, or returns `late` after `ms` and leaves it running. */
export function briefly<T>(cleanup: Promise<T>, late: T, ms = CLEANUP_MS): Promise<T> {
  return new Promise((resolve, reject) => {
    const timer = setTimeout(resolve, ms, late);
    void track(cleanup)
      .then(resolve, reject)
      .finally(() => clearTimeout(timer));
  });
}
