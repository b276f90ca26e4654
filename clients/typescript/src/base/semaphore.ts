import type { Signal } from "./signal";

/** Runs a number of tasks at once, and the rest in order. */
export class Semaphore {
  readonly #waiting = new Set<() => void>();

  constructor(private free: number) {}

  async run<T>(signal: Signal, task: () => Promise<T>): Promise<T> {
    signal.throwIfAborted();
    if (this.free > 0) this.free--;
    else await this.#turn(signal);
    try {
      return await task();
    } finally {
      const [next] = this.#waiting;
      if (next && this.#waiting.delete(next)) next();
      else this.free++;
    }
  }

  #turn(signal: Signal): Promise<void> {
    return new Promise((resolve, reject) => {
      this.#waiting.add(resolve);
      signal.onAbort((reason) => {
        this.#waiting.delete(resolve);
        reject(reason);
      });
    });
  }
}
