// Runs a cleanup before SIGINT or SIGTERM kills the process, and otherwise stays out of the way.
//
// A listener replaces a signal's default action, and a blocked event loop delays it. So the
// listeners exist only while there is something to clean up.
import { MessageChannel } from "node:worker_threads";
import { now } from "./time";

export const SIGNALS: readonly NodeJS.Signals[] = ["SIGINT", "SIGTERM"];
/** Node.js drops a signal that arrives just as its listener is removed, so removals are rationed. */
const REMOVALS_PER_SECOND_MAX = 5;

/** Marks the listeners of every copy of this package in the process. */
const GUARD = Symbol.for("fermata-client.signal-guard");

const isGuard = (listener: object) => GUARD in listener;

/** Waits for the event loop to poll. Fake timers would hold up `setImmediate` for good. */
export function nextPoll(): Promise<void> {
  const { port1, port2 } = new MessageChannel();
  port2.postMessage(0);
  return new Promise((resolve) => port1.once("message", () => resolve(port1.close())));
}

export class SignalGuard {
  readonly #cleanUp: () => void;
  readonly #isNeeded: () => boolean;
  #isArmed = false;
  /** Whether one of the application's listeners was removed in this tick, as `once` does. */
  #wasHandled = false;
  #removals: number[] = [];
  #timer: NodeJS.Timeout | undefined;
  #poll: Promise<void> | undefined;

  constructor(cleanUp: () => void, isNeeded: () => boolean) {
    this.#cleanUp = cleanUp;
    this.#isNeeded = isNeeded;
    Object.assign(this.#onSignal, { [GUARD]: true });
  }

  arm(): void {
    if (!this.#isArmed) process.on("removeListener", this.#onRemoved);
    this.#isArmed = true;
    this.#listen();
  }

  /** Removes the listeners unless they are still needed. */
  async relax(): Promise<void> {
    if (!this.#isArmed || this.#isNeeded() || this.#timer) return;
    // Lets a signal that has already arrived reach the listener.
    await (this.#poll ??= nextPoll().finally(() => (this.#poll = undefined)));
    if (!this.#isArmed || this.#isNeeded() || this.#timer) return;
    this.#removals = this.#removals.filter((time) => time > now() - 1000);
    if (this.#removals.length < REMOVALS_PER_SECOND_MAX) {
      this.#removals.push(now());
      this.#disarm();
    } else {
      this.#timer = setTimeout(() => {
        this.#timer = undefined;
        void this.relax();
      }, 1000).unref();
    }
  }

  #disarm(): void {
    this.#isArmed = false;
    process.off("removeListener", this.#onRemoved);
    for (const signal of SIGNALS) process.off(signal, this.#onSignal);
  }

  readonly #listen = () => {
    for (const signal of this.#isArmed ? SIGNALS : []) {
      if (!process.listeners(signal).includes(this.#onSignal)) {
        process.prependListener(signal, this.#onSignal);
      }
    }
  };

  readonly #onSignal = (signal: NodeJS.Signals) => {
    if (!process.listeners(signal).every(isGuard)) {
      // Libraries such as signal-exit end the process only if theirs is the last listener.
      process.off(signal, this.#onSignal);
      process.nextTick(this.#listen);
    } else if (!this.#wasHandled && SIGNALS.includes(signal)) {
      // Still listening, because a wrapper such as npm forwards the signal, so it arrives twice.
      this.#cleanUp();
      this.#disarm();
      // If another copy still listens, it cleans up in turn, and the last one ends the process.
      process.kill(process.pid, signal);
    }
  };

  /** A listener may remove itself and raise the signal again, which must not skip the cleanup. */
  readonly #onRemoved = (event: NodeJS.Signals, listener: object) => {
    if (!SIGNALS.includes(event) || isGuard(listener)) return;
    this.#wasHandled = true;
    process.nextTick(() => (this.#wasHandled = false));
    if (process.listenerCount(event) === 0) this.#listen();
  };
}
