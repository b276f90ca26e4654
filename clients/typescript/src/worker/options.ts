// The options of a worker, which are those of `fermata worker`.
import { availableParallelism } from "node:os";
import type { WorkerSettings } from "../base/handler-messages";
import { checkBoolean, checkNames } from "../base/options";
import { checkMs } from "../base/time";
import { shown } from "../errors";
import type { RunningJob } from "../jobs/running-job";

const JOBS_MAX = 100_000;

/** The job succeeds when it returns, and fails if it throws. What it returns is the job's value. */
export type Handler = (job: RunningJob) => unknown;

export interface WorkerOptions {
  /** Jobs that run at once, in units of job weight. Default: the number of CPUs. */
  maxJobs?: number | undefined;
  /** The worker's ID. Default: the API key's worker, or else an ID that no other worker has. */
  server?: string | undefined;
  /** Groups that events can target. */
  groups?: readonly string[] | undefined;
  /** How long a handler has to return once it is told to stop. Default: 10 s. */
  graceMs?: number | undefined;
  /** When a drain stops the remaining jobs. Default: an hour. 0 waits for ever. */
  drainTimeoutMs?: number | undefined;
  /** Whether jobs are requeued, without using a retry, if the worker stops them or is lost. Default: true. */
  requeueInterrupted?: boolean | undefined;
}
/** @internal */
export const WORKER_OPTIONS = [
  "maxJobs",
  "server",
  "groups",
  "graceMs",
  "drainTimeoutMs",
  "requeueInterrupted",
];

/** @internal */
export function checkWorker(events: string[], options: WorkerOptions): WorkerSettings {
  checkNames(options, WORKER_OPTIONS);
  const { maxJobs = availableParallelism(), server, groups = [] } = options;
  if (!Number.isInteger(maxJobs) || maxJobs < 1 || maxJobs > JOBS_MAX) {
    throw new RangeError(`invalid maxJobs: got ${shown(maxJobs)}, expected 1 to ${JOBS_MAX}`);
  }
  if (server !== undefined && !(typeof server === "string" && server)) {
    throw new TypeError(`invalid server: got ${shown(server)}, expected an ID`);
  }
  return {
    events,
    maxJobs,
    workerId: server,
    groups: [groups].flat().map(String),
    graceMs: checkMs("graceMs", options.graceMs ?? 10_000),
    drainTimeoutMs: checkMs("drainTimeoutMs", options.drainTimeoutMs ?? 3_600_000) || Infinity,
    requeueInterrupted: checkBoolean("requeueInterrupted", options.requeueInterrupted) ?? true,
  };
}
