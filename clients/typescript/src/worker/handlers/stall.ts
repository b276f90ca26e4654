// Notices a worker that is full of handlers that wait for jobs. Those may need the same worker.

const WARN_AFTER_MS = 30_000;

/** @internal */
export class WaitingHandlers {
  /** How many waits each call has open. */
  readonly #waits = new Map<number, number>();
  #timer: NodeJS.Timeout | undefined;
  #hasWarned = false;

  constructor(
    private readonly maxJobs: number,
    private readonly warn: (message: string) => void,
  ) {}

  count(call: number, change: 1 | -1): void {
    const waits = (this.#waits.get(call) ?? 0) + change;
    if (waits <= 0) return this.remove(call);
    this.#waits.set(call, waits);
    if (this.#waits.size < this.maxJobs || this.#hasWarned) return;
    this.#timer ??= setTimeout(() => {
      this.#hasWarned = true;
      this.warn(
        `for ${WARN_AFTER_MS / 1000} s, every handler of this worker (maxJobs: ${this.maxJobs}) has been ` +
          "waiting for other jobs, which cannot start if they need this worker; " +
          "use job.spawn() instead, which frees the worker while the children run",
      );
    }, WARN_AFTER_MS).unref();
  }

  remove(call: number): void {
    if (!this.#waits.delete(call) || this.#waits.size >= this.maxJobs) return;
    clearTimeout(this.#timer);
    this.#timer = undefined;
  }
}
