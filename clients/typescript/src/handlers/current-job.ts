// The job of the handler that is running, which may be a made-up one in a task's plain call.
import { AsyncLocalStorage } from "node:async_hooks";
import { FermataError } from "../errors";
import type { RunningJob } from "./running-job";

/** @internal */
export const currentJob = new AsyncLocalStorage<RunningJob>();

/** @internal */
export function requireJob(caller: string): RunningJob {
  const job = currentJob.getStore();
  if (job) return job;
  throw new FermataError(`${caller} needs a running job; call it from a task or a handler`);
}
