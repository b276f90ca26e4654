/**
 * An `AbortController` and its signal at a fraction of their cost. An operation waits for one thing
 * at a time, so there is only one listener.
 */
export class Signal {
  reason: Error | undefined;
  #listener: ((reason: Error) => void) | undefined;

  abort(reason: Error): void {
    if (this.reason) return;
    this.reason = reason;
    this.#listener?.(reason);
  }

  /** Replaces the listener. It must be harmless once the wait that it belongs to is over. */
  onAbort(listener: (reason: Error) => void): void {
    if (this.reason) listener(this.reason);
    else this.#listener = listener;
  }

  throwIfAborted(): void {
    if (this.reason) throw this.reason;
  }
}

/** Shared, because an error's stack trace is costly and no caller sees this one. */
export const ABORTED = new Error("aborted");
