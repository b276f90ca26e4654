// The function that `Fermata.task` returns, and its methods.
import { checkNames, isHandler } from "../base/options";
import type { Session } from "../cluster/session";
import { FermataError, shown } from "../errors";
import { currentJob, jobStorage, requireJob } from "../jobs/current-job";
import { type Job, SUBMIT_OPTIONS, type SubmitOptions } from "../jobs/job";
import { RunningJob } from "../jobs/running-job";
import { SPAWN_OPTIONS, type SpawnOptions } from "../jobs/spawned";
import type { Submitter } from "../jobs/submission";
import { type Declaration, definitions, type TaskDefinition } from "./declaration";
import type { RequireJson, RequireRecord, StoredValue } from "./json-types";
import { encodeTask, ownRate, type TaskOptions } from "./options";
import { currentOrigin } from "./sources";

/** Params and values travel as JSON, so a type with a `Date`, for example, does not compile. */
export type TaskHandler<Params, Result> = ((params: Params, job: RunningJob<Params>) => Result) &
  NoInfer<
    RequireRecord<Params> &
      RequireJson<
        Params,
        "params must be JSON: no Date, Map, Set, method, or bigint without number"
      > &
      RequireJson<
        Awaited<Result>,
        "the value must be JSON: no Date, Map, Set, method, or bigint without number"
      >
  >;

export interface TaskSubmitOptions extends Omit<SubmitOptions, "params"> {
  /** A sliding rate, such as `"5/1s"`. It replaces the task's rate of the same key. */
  rate?: string | undefined;
  /** The key of `rate`. Default: the task's. */
  key?: string | undefined;
}

export type TaskSpawnOptions = Omit<SpawnOptions, "params">;

/** A task without params takes none, or an empty object. */
type Given<Params> = Params | ([Params] extends [void] ? Record<string, never> : never);

type Arguments<Params, Last> =
  Record<never, never> extends Given<Params>
    ? [params?: Given<Params>, last?: Last]
    : [params: Given<Params>, last?: Last];

/** Makes jobs of a task. */
export interface TaskSubmitter<Params = void, Value = unknown> {
  /** Submits a job. If the task's event is missing, this creates it. */
  submit(...args: Arguments<Params, TaskSubmitOptions>): Promise<Job<Value>>;
  /** Submits jobs in batches. Returns them in order, or throws `SubmitManyError` if any has failed. */
  submitMany(
    paramsList: Iterable<Given<Params>>,
    options?: Omit<TaskSubmitOptions, "id" | "dedupKey" | "replace">,
  ): Promise<Job<Value>[]>;
  /** Adds a child to the running job, as `RunningJob.spawn` does. */
  spawn(...args: Arguments<Params, TaskSpawnOptions>): void;
  /** Returns these methods with defaults for their options. */
  options(options: TaskSubmitOptions): TaskSubmitter<Params, Value>;
}

/** An event together with its handler. */
export interface Task<Params = void, Result = unknown> extends TaskSubmitter<
  Params,
  StoredValue<Awaited<Result>>
> {
  /** Runs the handler here, with the given job, the running one, or else a made-up one. */
  (...args: Arguments<Params, RunningJob>): Result;
  readonly name: string;
}

const OPTIONS = [...SUBMIT_OPTIONS.filter((name) => name !== "params"), "rate", "key"];
const CHILD_OPTIONS = SPAWN_OPTIONS.filter((name) => name !== "params");

/** No one can read the children of these. */
const madeUpJobs = new WeakSet<RunningJob>();

/** @internal */
export function defineTask(
  session: Session,
  name: string,
  options: TaskOptions,
  handler: unknown,
): TaskDefinition {
  const declaration = encodeTask(name, options);
  if (!isHandler(handler)) {
    throw new TypeError(
      `invalid handler: got ${shown(handler)}, expected a function that does not yield`,
    );
  }
  const retryOn = options.retryOn ?? undefined;
  return { name, declaration, handler, retryOn, session, origin: currentOrigin() };
}

/** @internal */
export function createTask(definition: TaskDefinition, submitter: Submitter): Task<object> {
  const { name, handler } = definition;
  const call = (params: object = {}, given?: unknown) => {
    // `list.map(task)` passes an index.
    if (given != null && typeof given !== "number" && !(given instanceof RunningJob)) {
      throw new TypeError(
        `invalid job: got ${shown(given)}, expected a RunningJob; options belong to submit()`,
      );
    }
    let job = given instanceof RunningJob ? given : currentJob();
    if (!job) madeUpJobs.add((job = new RunningJob({ event: name, params })));
    return jobStorage.run(job, handler, params, job);
  };
  Object.defineProperty(call, "name", { value: name });
  definitions.set(call, definition);
  return Object.assign(call, methodsOf(definition.declaration, submitter, {}));
}

function methodsOf(
  declaration: Declaration,
  submitter: Submitter,
  defaults: TaskSubmitOptions,
): TaskSubmitter<object> {
  const { name } = declaration;
  const checked = (options: TaskSubmitOptions | undefined) => {
    if (options === undefined) return defaults;
    checkNames(options, OPTIONS);
    return withDefaults(defaults, options);
  };
  const submitOptions = (given: TaskSubmitOptions | undefined): SubmitOptions => {
    const merged = checked(given);
    if (!("rate" in merged || "key" in merged)) return merged;
    const { rate, key, ...options } = merged;
    const limit = ownRate(declaration, { rate, key });
    return limit ? { ...options, limits: [...(options.limits ?? []), limit] } : options;
  };
  return {
    async submit(params, options) {
      return await submitter.submit(name, { ...submitOptions(options), params });
    },
    async submitMany(paramsList, given) {
      const options = submitOptions(given);
      for (const unique of ["id", "dedupKey"] as const) {
        if (options[unique] == null) continue;
        throw new TypeError(
          `invalid ${unique}: each job needs its own, which fermata.submitMany() can give it`,
        );
      }
      return submitter.submitMany("paramsList", paramsList, (params) => [
        name,
        { ...options, params },
      ]);
    },
    spawn(params, options = {}) {
      const job = requireJob(`${name}.spawn()`);
      if (madeUpJobs.has(job)) {
        throw new FermataError(
          `${name}.spawn() needs a running job, but task "${job.event}" was called directly; ` +
            "submit that task, or in a test pass it a RunningJob",
        );
      }
      job.addChild(name, () => {
        checkNames(options, CHILD_OPTIONS);
        // The child's own check rejects the defaults that only a submission can have.
        return { ...withDefaults(defaults, options), params };
      });
    },
    options: (options) => methodsOf(declaration, submitter, checked(options)),
  };
}

function withDefaults<T extends object>(defaults: TaskSubmitOptions, options: T) {
  const merged: Record<string, unknown> = { ...defaults };
  for (const name in options) if (options[name] !== undefined) merged[name] = options[name];
  return merged as TaskSubmitOptions & T;
}
