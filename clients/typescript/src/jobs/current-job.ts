// The job of the handler that is running, which may be a made-up one in a task's plain call.
import { AsyncLocalStorage } from "node:async_hooks";
import { FermataError } from "../errors";
import type { RunningJob } from "./running-job";

/** @internal */
export const jobStorage = new AsyncLocalStorage<RunningJob>();

/**
 * Like `currentAttempt`, it is undefined once the handler has returned.
 * @internal
 */
export function currentJob(): RunningJob | undefined {
  const job = jobStorage.getStore();
  return job?.hasReturned ? undefined : job;
}

/** @internal */
export function requireJob(caller: string): RunningJob {
  const job = currentJob();
  if (job) return job;
  throw new FermataError(`${caller} needs a running job; call it from a task or a handler`);
}
