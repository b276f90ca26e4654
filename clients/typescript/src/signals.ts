// Runs a cleanup before SIGINT or SIGTERM kills the process, and otherwise stays out of the way.
//
// A listener replaces a signal's default action, and a blocked event loop delays it. So the
// listeners exist only while there is something to clean up.
import { setImmediate } from "node:timers/promises";
import { now } from "./time";

const SIGNALS: readonly NodeJS.Signals[] = ["SIGINT", "SIGTERM"];
/** Node.js drops a signal that arrives just as its listener is removed, so removals are rationed. */
const REMOVALS_PER_SECOND_MAX = 5;

export class SignalGuard {
  readonly #cleanUp: () => void;
  readonly #isNeeded: () => boolean;
  #isArmed = false;
  /** Whether one of the application's listeners was removed in this tick, as `once` does. */
  #wasHandled = false;
  #removals: number[] = [];
  #timer: NodeJS.Timeout | undefined;

  constructor(cleanUp: () => void, isNeeded: () => boolean) {
    this.#cleanUp = cleanUp;
    this.#isNeeded = isNeeded;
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
    await setImmediate();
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
    const others = process.listenerCount(signal) - 1;
    if (others > 0) {
      // Libraries such as signal-exit end the process only if theirs is the last listener.
      process.off(signal, this.#onSignal);
      process.nextTick(this.#listen);
    } else if (!this.#wasHandled && SIGNALS.includes(signal)) {
      // Still listening, because a wrapper such as npm forwards the signal, so it arrives twice.
      this.#cleanUp();
      this.#disarm();
      process.kill(process.pid, signal);
    }
  };

  /** A listener may remove itself and raise the signal again, which must not skip the cleanup. */
  readonly #onRemoved = (event: NodeJS.Signals, listener: unknown) => {
    if (!SIGNALS.includes(event) || listener === this.#onSignal) return;
    this.#wasHandled = true;
    process.nextTick(() => (this.#wasHandled = false));
    if (process.listenerCount(event) === 0) this.#listen();
  };
}
