import { checkBoolean, checkNames, checkNoOptions, isLiteral } from "./base/options";
import type { QuotaDefinition } from "./base/quota-definition";
import { jobPath, type JobView } from "./base/thread-messages";
import { Session } from "./cluster/session";
import { CLIENT_OPTIONS, type FermataOptions } from "./config";
import { checkWorkOptions, type Context, runInContext } from "./context/defaults";
import { shown } from "./errors";
import { requireJob } from "./jobs/current-job";
import { Job, type JobSubmission, type SubmitOptions } from "./jobs/job";
import type { RunningJob } from "./jobs/running-job";
import { Submitter } from "./jobs/submission";
import { FETCH_OPTIONS, Quota } from "./quota";
import type { TaskChanges } from "./tasks/changes";
import type { AnyTask } from "./tasks/declaration";
import type { TaskOptions } from "./tasks/options";
import { TaskRegistry } from "./tasks/registry";
import { createTask, defineTask, type Task, type TaskHandler } from "./tasks/task";
import type { FetchOptions } from "./vendors/fetch";
import type { QuotaChoice } from "./vendors/limiter";
import type { PresetChoice } from "./vendors/presets";
import type { Handler, WorkerOptions } from "./worker/options";
import type { Worker } from "./worker/worker";

// The bundle evaluates the worker at first use. `import()` would make that use asynchronous.
/* eslint-disable @typescript-eslint/no-require-imports */
const loadWorker = () => require("./worker/worker") as typeof import("./worker/worker");
const loadWorkload = () => require("./worker/workload") as typeof import("./worker/workload");
/* eslint-enable @typescript-eslint/no-require-imports */

/** A client for one cluster. It connects on first use and does not need to be closed. */
export class Fermata {
  readonly #session: Session;
  readonly #tasks: TaskRegistry;
  readonly #submitter: Submitter;

  constructor(options?: string | readonly string[] | FermataOptions);
  constructor(options: string | readonly string[] | FermataOptions = {}, misplaced?: unknown) {
    const [name] = isLiteral(misplaced)
      ? (Object.entries(misplaced).find(([, value]) => value !== undefined) ?? [])
      : [];
    if (name)
      throw new TypeError(`misplaced option "${name}": expected new Fermata({ url, ${name} })`);
    const isUrl = typeof options === "string" || Array.isArray(options);
    if (!isUrl) checkNames(options, CLIENT_OPTIONS);
    this.#session = new Session(isUrl ? { url: options } : (options as FermataOptions));
    this.#tasks = new TaskRegistry(this.#session);
    this.#submitter = new Submitter(this.#session, this.#tasks);
  }

  /** Names a quota, without a request. With limits, its first use creates it or lowers it to them. */
  quota(name: string, definition?: QuotaDefinition): Quota {
    const quota = new Quota(this.#session, name);
    // `names.map(fermata.quota, fermata)` passes an index.
    if (definition != null && typeof definition !== "number")
      this.#session.declared.add(name, definition);
    return quota;
  }

  /** Like `Quota.fetch`, with a quota that may differ by model or by request. */
  fetch(preset: PresetChoice, options: FetchOptions & { quota: QuotaChoice }): typeof fetch {
    checkWorkOptions(options ?? {}, ["quota", ...FETCH_OPTIONS]);
    const { quota, ...rest } = options ?? {};
    return Quota.fetchFor(this.#session, quota, preset, rest);
  }

  /** Runs `work` with defaults for all its calls, including those of a limited `fetch`. */
  context<T>(defaults: Context, work: () => T): T {
    checkWorkOptions(defaults, ["tenant", "priority"]);
    return runInContext(defaults, work);
  }

  /** Sets these limits, and removes those that code has set and now omits. Needs an admin key. */
  async defineQuota(name: string, definition: QuotaDefinition): Promise<Quota> {
    const quota = this.quota(name);
    await this.#session.declared.define(name, definition);
    this.#session.remember(name, definition);
    return quota;
  }

  /** Submits an event as a job for the cluster's workers. */
  submit(event: string, options: SubmitOptions = {}): Promise<Job> {
    return this.#submitter.submit(event, options);
  }

  /** Submits jobs in batches. Returns them in order, or throws `SubmitManyError` if any has failed. */
  submitMany(jobs: Iterable<JobSubmission>): Promise<Job[]>;
  async submitMany(jobs: Iterable<JobSubmission>, options?: unknown) {
    checkNoOptions(options);
    return this.#submitter.submitMany("jobs", jobs, ({ event, ...rest }) => {
      if (typeof event === "string" && event) return [event, rest];
      throw new TypeError(`invalid event: got ${shown(event)}, expected the ID of an event`);
    });
  }

  /** Declares an event together with its handler, without a request. */
  task<Params extends object | void = void, Result = void>(
    name: string,
    handler: TaskHandler<Params, Result>,
  ): Task<Params, Result>;
  task<Params extends object | void = void, Result = void>(
    name: string,
    options: TaskOptions,
    handler: TaskHandler<Params, Result>,
  ): Task<Params, Result>;
  task(name: string, second: unknown, third?: unknown): unknown {
    const [options, handler] = third === undefined ? [{}, second] : [second, third];
    const definition = defineTask(this.#session, name, options as TaskOptions, handler);
    this.#tasks.add(definition);
    return createTask(definition, this.#submitter);
  }

  /** Makes the events of all tasks what the code declares. Needs an admin key. */
  async defineTasks(options: { dryRun?: boolean | undefined } = {}): Promise<TaskChanges> {
    checkNames(options, ["dryRun"]);
    return this.#tasks.define(checkBoolean("dryRun", options.dryRun) ?? false);
  }

  /** The job of the task or handler that is running. Throws outside of one. */
  currentJob(): RunningJob;
  currentJob(options?: unknown): RunningJob {
    checkNoOptions(options);
    return requireJob("currentJob()");
  }

  /** Creates a worker for all tasks of this client. It sends no request until it is run. */
  worker(options?: WorkerOptions): Worker;
  /** Creates a worker for these tasks, or with a function for each event. */
  worker(work: readonly AnyTask[] | Record<string, Handler>, options?: WorkerOptions): Worker;
  worker(first?: unknown, second?: WorkerOptions): Worker {
    const [{ Worker }, { isWorkerOptions, readWorkload }] = [loadWorker(), loadWorkload()];
    const hasOnlyOptions = second === undefined && isWorkerOptions(first);
    const [work, options = {}] = hasOnlyOptions ? [undefined, first] : [first, second];
    const workload = readWorkload(work, this.#tasks.all);
    return new Worker(this.#session, this.#tasks, workload, options);
  }

  /** Reads a job. */
  job(id: string): Promise<Job>;
  async job(id: string, options?: unknown): Promise<Job> {
    checkNoOptions(options);
    const view = await this.#session.request<JobView>({ method: "GET", path: jobPath(id) });
    return new Job(this.#session, view);
  }
}
