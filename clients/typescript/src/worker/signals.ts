// Passes the events of the process on to its workers. They share one listener for each, because
// Node.js warns of a leak beyond ten.
import { SIGNALS } from "../base/signal-guard";

/** @internal */
export interface ProcessListener {
  onSignal(): void;
  onExit(code: number): void;
  onChildEnd(): void;
}

/** Marks the SIGHUP listener of every copy of this package in the process. */
const DRAINS = Symbol.for("fermata-client.drains-on-hangup");

const workers = new Set<ProcessListener>();

const onSignal = () => workers.forEach((worker) => worker.onSignal());
const onExit = (code: number) => workers.forEach((worker) => worker.onExit(code));
const onChildEnd = () => workers.forEach((worker) => worker.onChildEnd());
const ignore = () => {};

const onHangup = Object.assign(
  () => {
    if (!process.listeners("SIGHUP").every((it) => DRAINS in it)) return leaveHangupToApplication();
    // The terminal may be gone, and a failed write would be an uncaught exception.
    for (const stream of [process.stdout, process.stderr]) {
      stream.off("error", ignore).on("error", ignore);
    }
    onSignal();
  },
  { [DRAINS]: true },
);

/**
 * Applications use SIGHUP to reopen their logs, for example. But libraries such as signal-exit, if
 * theirs is the only listener, remove it and raise the signal again, which must then drain.
 */
function leaveHangupToApplication(): void {
  const listenAgain = () => {
    process.off("removeListener", onRemoved);
    if (workers.size === 0 || process.listeners("SIGHUP").includes(onHangup)) return;
    process.prependListener("SIGHUP", onHangup);
  };
  const onRemoved = () => process.listenerCount("SIGHUP") === 0 && listenAgain();
  process.off("SIGHUP", onHangup).on("removeListener", onRemoved);
  process.nextTick(listenAgain);
}

/**
 * Returns the function that ends this.
 * @internal
 */
export function listenToProcess(worker: ProcessListener): () => void {
  if (workers.add(worker).size === 1) {
    // First, because a listener of the application may end the process.
    for (const signal of SIGNALS) process.prependListener(signal, onSignal);
    process.prependListener("SIGHUP", onHangup);
    // Before the listener that lets the worker thread report.
    process.prependListener("exit", onExit);
    process.on("SIGCHLD", onChildEnd);
  }
  return () => {
    if (!workers.delete(worker) || workers.size > 0) return;
    for (const signal of SIGNALS) process.off(signal, onSignal);
    process.off("SIGHUP", onHangup).off("exit", onExit).off("SIGCHLD", onChildEnd);
  };
}
