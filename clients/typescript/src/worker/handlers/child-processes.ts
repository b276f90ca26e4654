// Recognizes failures that a child process may have caused. A platform that signals all processes
// ends a handler's children, and the handler then throws.
import { CHILD_WINDOW_MS } from "../../base/handler-messages";
import { pick } from "../../base/json";
import { nextPoll } from "../../base/signal-guard";
import { now } from "../../base/time";

/** @internal */
export const CAUSES_MAX = 8;

/** @internal */
export class ChildProcesses {
  #endedAt = -Infinity;

  /** The listener for SIGCHLD. */
  readonly onEnd = () => void (this.#endedAt = now());

  async hasOneJustEnded(): Promise<boolean> {
    const failedAt = now();
    // The handler can learn of a child's end before the listener, which runs last in a poll.
    await nextPoll().then(nextPoll);
    return failedAt < this.#endedAt + CHILD_WINDOW_MS;
  }
}

/**
 * The errors of `exec`, `execFile` and their synchronous forms count however long the handler's
 * cleanup has taken.
 * @internal
 */
export function isChildError(error: unknown): boolean {
  for (let depth = 0; error && depth < CAUSES_MAX; depth++, error = pick(error, "cause")) {
    const has = (field: string) => pick(error, field) !== undefined;
    if (has("signal") && (has("cmd") || has("pid"))) return true;
  }
  return false;
}
