// What the calls that a handler makes know of its job, and how the handler is told to stop.
import { AsyncLocalStorage } from "node:async_hooks";
import { follow } from "../base/abort";
import { type Stop, STOP_REASONS } from "../base/handler-messages";
import { JobStopped } from "../errors";

/** @internal */
export interface AttemptListener {
  /** Blocks until the cluster has stored a declined retry. Returns the cause if it cannot. */
  storeDecline(): Stop | undefined;
  warn(message: string): void;
  onLog(line: string): void;
  onProgress(done: number, total: number): void;
  /** An error of the job's code that nothing has caught, also after the job's end. */
  onStrayError(error: unknown): void;
  /** A wait for another job has begun or ended. */
  onJobWait(change: 1 | -1): void;
}

/** @internal */
export class Attempt {
  hasReturned = false;
  /** Whether its children lose their delays, which a test does not wait out. */
  skipsDelays = false;
  /** Set by the handler's first `spawn`. */
  spawns: { children: string[]; failure: { error: unknown } | undefined } | undefined;
  /** The loss of a permit tells the handler to stop too, so its return proves nothing. */
  hasLostPermit = false;
  #isDeclineStored = false;
  #stop: Stop | undefined;
  /** Created on demand, because it is costly. */
  #controller: AbortController | undefined;
  /** A handler that cannot have learned of a stop, and returns, has done its work. */
  #isListening = false;

  constructor(
    private readonly job: string,
    readonly traceparent: string | undefined,
    private readonly readStop: () => Stop | undefined,
    readonly listener: AttemptListener,
  ) {}

  get interruptedBy(): Stop | undefined {
    if (this.hasLostPermit) return this.#stop ?? this.readStop();
    return this.#isListening ? this.#stop : undefined;
  }

  get signal(): AbortSignal {
    this.#isListening = true;
    return this.#ownSignal();
  }

  check(): void {
    if (this.#stop ?? this.readStop()) this.signal.throwIfAborted();
  }

  /** A stop does not end the wait, because a handler may decline a retry during its cleanup. */
  declineRetry(): void {
    if (this.#isDeclineStored) return;
    if (this.hasReturned)
      throw new JobStopped(`job ${this.job} must stop: its handler has returned`);
    const cause = this.listener.storeDecline();
    this.#isDeclineStored = !cause;
    if (!cause) return;
    this.stop(this.readStop() ?? cause);
    this.signal.throwIfAborted();
  }

  stop(stop: Stop): void {
    if (this.#stop) return;
    this.#stop = stop;
    const error = new JobStopped(`job ${this.job} must stop: ${STOP_REASONS[stop]}`);
    (this.#controller ??= new AbortController()).abort(error);
  }

  /** Ends a wait for the cluster at a stop, whether or not the handler has passed on its signal. */
  async interruptible<T>(
    signal: AbortSignal | undefined,
    wait: (signal: AbortSignal) => Promise<T>,
  ): Promise<T> {
    const controller = new AbortController();
    const unfollow = [signal, this.#ownSignal()].map((each) => follow(each, controller));
    try {
      return await wait(controller.signal);
    } catch (error) {
      this.#isListening ||= error instanceof JobStopped;
      throw error;
    } finally {
      unfollow.forEach((each) => each());
    }
  }

  #ownSignal(): AbortSignal {
    const stop = this.readStop();
    if (stop) this.stop(stop);
    return (this.#controller ??= new AbortController()).signal;
  }
}

/**
 * The attempt whose handler has started the running code, also after that handler has returned.
 * @internal
 */
export const attemptStorage = new AsyncLocalStorage<Attempt>();

/**
 * Code that outlives a handler belongs to no job, because it may go on to serve others.
 * @internal
 */
export function currentAttempt(): Attempt | undefined {
  const attempt = attemptStorage.getStore();
  return attempt?.hasReturned ? undefined : attempt;
}
