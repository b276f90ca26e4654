// Turns the end of a handler into its attempt's completion.
import {
  CODE_INTERRUPTED,
  type Result,
  type Stop,
  STOP_REASONS,
} from "../../base/handler-messages";
import type { Completion, Reference, Running } from "./ledger";

/** The cluster has not asked for these. */
export const isOwn = (stop: Stop) => stop === "shutdown" || stop === "lease";

export const hasSucceeded = ({ code, throttled }: Completion) => code === 0 && !throttled;

/** Removes what only a success has. */
export function dropSuccess(completion: Completion): void {
  completion.value = completion.value_error = completion.finished = undefined;
}

/** The completions that decline a retry only because of their error. */
const permanent = new WeakSet<Completion>();

/** An interruption may be what has caused the error, so the error's type no longer counts. */
export function requeue(completion: Completion): void {
  completion.requeue = true;
  if (permanent.has(completion)) delete completion.retry;
}

export function resultAtExit({ stop, declinesRetry }: Running): Result {
  const description = stop
    ? "the handler did not stop, so its worker exited"
    : "the process exited";
  return { code: 1, description, retry: declinesRetry ? false : undefined };
}

export function completionOf(
  { job, attempt }: Reference,
  result: Result,
  interruptedBy: Stop | undefined,
): Completion {
  const completion = { job, attempt, ...result };
  if (result.spawned) delete completion.spawned;
  if (result.isPermanent) {
    delete completion.isPermanent;
    if (!interruptedBy && !result.throttled && result.retry === undefined) {
      completion.retry = false;
      permanent.add(completion);
    }
  }
  if (interruptedBy && result.code === 0) {
    completion.code = CODE_INTERRUPTED;
    completion.description = `stopped: ${STOP_REASONS[interruptedBy]}`;
  } else if (result.throttled && result.code === 0) {
    // It is the job's error if the cluster cannot requeue it.
    completion.description = "refused by the vendor";
  }
  if (!hasSucceeded(completion)) dropSuccess(completion);
  return completion;
}
