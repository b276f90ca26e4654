// Deadlines, and work that the process waits for when it exits.
import { Signal } from "./signal";
import { now } from "./time";

/** How long a caller waits for its withdrawal. No response suggests an outage. */
export const WITHDRAWAL_WAIT_MS = 2000;
/** How long a caller waits for another step that it can do without. */
export const CLEANUP_MS = 2000;

/** The abort reason of `until`. */
export const TIMED_OUT = new Error("no response in time");

let running = 0;
const idleListeners: (() => void)[] = [];

export function onStarted(): void {
  running++;
}

export function onFinished(): void {
  if (--running === 0) idleListeners.splice(0).forEach((listener) => listener());
}

export function track(task: Promise<unknown>): void {
  onStarted();
  task.then(onFinished, onFinished);
}

export async function allFinished(): Promise<void> {
  while (running > 0) await new Promise<void>((resolve) => idleListeners.push(resolve));
}

/** Runs `work` with a signal that follows `signal`, and is aborted at `deadline`. */
export function until<T>(
  deadline: number,
  signal: Signal,
  work: (signal: Signal) => Promise<T>,
): Promise<T> {
  if (deadline === Infinity) return work(signal);
  const inner = new Signal();
  signal.onAbort((reason) => inner.abort(reason));
  const timer = setTimeout(() => inner.abort(TIMED_OUT), Math.max(0, deadline - now()));
  return work(inner).finally(() => clearTimeout(timer));
}

/** Waits for a cleanup, or returns `late` after `ms` and leaves it running. */
export function briefly<T>(cleanup: Promise<T>, late: T, ms = CLEANUP_MS): Promise<T> {
  onStarted();
  return new Promise((resolve, reject) => {
    const timer = setTimeout(resolve, ms, late);
    const finish =
      <V>(settle: (value: V) => void) =>
      (value: V) => {
        clearTimeout(timer);
        settle(value);
        onFinished();
      };
    cleanup.then(finish(resolve), finish(reject));
  });
}

/** Returns a function that runs `flush` once, after the events that are ready have been handled. */
export function coalesced(flush: () => void): () => void {
  let isScheduled = false;
  const run = () => {
    isScheduled = false;
    flush();
  };
  return () => {
    if (!isScheduled) setImmediate(run);
    isScheduled = true;
  };
}
