// Turns the end of a handler into its attempt's completion.
import { CODE_INTERRUPTED, type Result, STOP_REASONS } from "../../base/handler-messages";
import type { Stop } from "../../base/handler-messages";
import type { Completion, Reference } from "./events";

/** Removes what only a success has. */
export function dropSuccess(completion: Completion): void {
  completion.value = completion.value_error = completion.finished = completion.children = undefined;
}

export function resultAtExit(wasTold: boolean, declinesRetry: boolean): Result {
  const description = wasTold
    ? "the handler did not stop, so its worker exited"
    : "the process exited";
  return { code: 1, description, retry: declinesRetry ? false : undefined };
}

export function completionOf(
  { job, attempt }: Reference,
  result: Result,
  interruptedBy: Stop | undefined,
): Completion {
  const completion: Completion & Result = { job, attempt, ...result };
  if (result.spawned)
    [completion.children, completion.spawned] = [result.spawned.length, undefined];
  if (result.isPermanent) completion.isPermanent = undefined;
  if (result.isUncalled) completion.isUncalled = undefined;
  if (interruptedBy && result.code === 0) {
    completion.code = CODE_INTERRUPTED;
    completion.description = `stopped: ${STOP_REASONS[interruptedBy]}`;
  } else if (result.throttled && result.code === 0) {
    // It is the job's error if the cluster cannot requeue it.
    completion.description = "refused by the vendor";
  }
  if (completion.code !== 0 || completion.throttled) dropSuccess(completion);
  return completion;
}
