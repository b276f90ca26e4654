import { checkCost } from "../base/costs";
import { withJson } from "../base/json";
import { checkBoolean, checkNames, checkNoOptions, checkOptions } from "../base/options";
import { encodeParams } from "../base/params";
import {
  type ChildCounts,
  type Cost,
  jobPath,
  type JobProgress,
  type JobResult,
  type JobState,
  type JobView,
  submissionTenantFields,
  type TenantChoice,
} from "../base/thread-messages";
import { delaySeconds, toSeconds } from "../base/time";
import type { Session } from "../cluster/session";
import type { Tenant } from "../context/defaults";
import { ApiError, FermataError } from "../errors";
import { encodeLimits, type InlineLimit } from "./inline-limits";

export interface WorkflowStep {
  /** The ID of the workflow's job, which must not have ended. */
  job: string;
  node: string;
}

export interface SubmitOptions {
  /** Submitting the same job again returns the first one, marked `repeated`. Default: a random ID. */
  id?: string | undefined;
  /** Returns the tenant's waiting job with this event and key, if any. Its ID differs from `id`. */
  dedupKey?: string | undefined;
  /** Cancels the tenant's waiting job with this `dedupKey` instead. A running one is not retried. */
  replace?: boolean | undefined;
  /** JSON, in which a `bigint` is a number. Anything else, such as a `Date` or `NaN`, is refused. */
  params?: object | undefined;
  /** Each replaces the event's limit of the same type, and for `rate` of the same key. */
  limits?: readonly InlineLimit[] | undefined;
  /** Submits the job as a step of a running workflow. */
  workflow?: WorkflowStep | undefined;
  quota?: string | undefined;
  cost?: Cost | undefined;
  tenant?: Tenant | undefined;
  priority?: number | undefined;
  /** The workers and groups that may run the job. */
  targets?: readonly string[] | undefined;
  /** Rounded up to whole seconds. A negative one means at once. */
  delayMs?: number | undefined;
  /**
   * Shortens `delayMs`, so that the job is due at most this long after the first submission that
   * `replace` has kept from running. Rounded up to whole seconds.
   */
  delayMaxMs?: number | undefined;
  /** Aborts the job if it has not started by then. Rounded up to whole seconds. */
  queueTimeoutMs?: number | undefined;
}

/** One job of `submitMany`. */
export interface JobSubmission extends SubmitOptions {
  event: string;
}

/** @internal */
export const SUBMIT_OPTIONS =
  "id dedupKey replace params limits workflow quota cost tenant priority targets delayMs delayMaxMs queueTimeoutMs".split(
    " ",
  );

/** @internal */
export const checkSubmitOptions = (options: SubmitOptions) => checkNames(options, SUBMIT_OPTIONS);

/** Only the handler knows the shape of its job's value. */
// eslint-disable-next-line @typescript-eslint/no-explicit-any
export type AnyValue = any;

type StoredValue = Pick<JobView, "value" | "value_error">;

interface ChildrenPage {
  items: JobView[];
  after?: string;
}

const CHILDREN_PAGE = 1000;

/** A job as it was when it was read. */
export class Job<Value = AnyValue> {
  readonly id: string;
  readonly state: JobState;
  readonly ended: boolean;
  /** Whether it completed with the exit code 0. */
  readonly succeeded: boolean;
  /** How it ended. */
  readonly result: JobResult | undefined;
  /** The exit code. */
  readonly code: number | undefined;
  /** Why it was aborted, such as `cancelled`. */
  readonly reason: string | undefined;
  /** The end of its output, or the worker's description of the result. */
  readonly description: string | undefined;
  /** Why it failed, in one line. */
  readonly error: string | undefined;
  readonly tenant: string | undefined;
  /** The ID of the job that spawned it. */
  readonly parent: string | undefined;
  /** Set once an attempt that spawned children has succeeded. */
  readonly childCounts: ChildCounts | undefined;
  /** The latest that it has reported, while it is active. */
  readonly progress: JobProgress | undefined;
  /** Whether `submit` returned a waiting job with the same `dedupKey`. */
  readonly deduplicated: boolean;
  /** Whether `submit` found a job with the given `id`, and so created none. That job may have failed. */
  readonly repeated: boolean;
  /** What `submit` logged, such as that it joined a job with other params. */
  readonly warnings: readonly string[];
  /** The ID of the job that was submitted with `replace` in place of this one. */
  readonly replacedBy: string | undefined;
  /** The ID of the job that this one reruns. */
  readonly retryOf: string | undefined;
  /** The ID of this job's rerun. */
  readonly retriedAs: string | undefined;
  readonly #session: Session;
  readonly #stored: StoredValue;

  /** @internal */
  constructor(session: Session, view: Omit<JobView, "attempt">) {
    this.#session = session;
    this.id = view.id;
    this.state = view.state;
    this.ended = Boolean(view.ended_at);
    this.succeeded = view.state === "complete" && view.code === 0;
    this.result = view.result;
    this.code = view.code;
    this.reason = view.reason;
    this.description = view.description;
    this.error = view.error ?? view.error_line;
    this.tenant = view.tenant;
    this.parent = view.parent;
    this.childCounts = view.child_counts;
    this.progress = view.progress;
    this.#stored = view;
    this.deduplicated = Boolean(view.deduplicated);
    this.repeated = Boolean(view.repeated);
    this.warnings = view.warnings ?? [];
    this.replacedBy = view.replaced_by;
    this.retryOf = view.retry_of;
    this.retriedAs = view.retried_as;
  }

  /**
   * What its handler returned, or null. Throws if the job has not succeeded, or the value was not
   * stored. Logging or spreading a job leaves it out.
   */
  get value(): Value {
    const name = `job ${this.id}`;
    if (!this.ended && !this.succeeded) {
      throw new FermataError(
        `${name} has no value, because it has not ended; use the job that wait() returns`,
      );
    }
    // A job that was cancelled or rejected has no error.
    const failure = this.succeeded ? undefined : (this.error ?? this.reason ?? `code ${this.code}`);
    return readValue(name, failure, this.#stored) as Value;
  }

  /** Its children in the order of spawning, with their values. They are read a page at a time. */
  children(): AsyncIterable<Job>;
  children(options?: unknown): AsyncIterable<Job> {
    checkNoOptions(options);
    return childrenOf(this.#session, this.id);
  }

  /** Returns the job once it has ended, successfully or not. `signal` ends only the wait. */
  async wait(options: { signal?: AbortSignal | undefined } = {}): Promise<Job<Value>> {
    checkNames(options, ["signal"]);
    const { signal } = options;
    return this.#updated(await this.#session.call("wait", [this.id], signal));
  }

  /** Cancels the job unless it has ended. A running job ends once its worker has stopped it. */
  cancel(): Promise<Job<Value>>;
  async cancel(options?: unknown): Promise<Job<Value>> {
    checkNoOptions(options);
    return this.#afterChange(this.#session.call("cancel", [this.id]));
  }

  /**
   * Moves a waiting job to the front of its queue and ends its delay. All limits still apply.
   * With `priority`, it goes to the front of that priority. A job that has started stays as it is.
   */
  async promote(options: { priority?: number | undefined } = {}): Promise<Job<Value>> {
    checkOptions(options, ["priority"]);
    const priority = options.priority ?? undefined;
    // JSON would turn NaN and Infinity into null, which means no priority.
    if (!Number.isInteger(priority ?? 0)) {
      throw new TypeError(`invalid priority: got ${priority}, expected an integer`);
    }
    const [path, body] = [`${jobPath(this.id)}/promote`, JSON.stringify({ priority })];
    return this.#afterChange(this.#session.request({ method: "POST", path, body }));
  }

  async #afterChange(change: Promise<JobView>): Promise<Job<Value>> {
    const view = await change.catch((error) => {
      // The job has ended, perhaps after an attempt whose response was lost.
      if (!(error instanceof ApiError && error.code === "final")) throw error;
      return this.#session.request<JobView>({ method: "GET", path: jobPath(this.id) });
    });
    return this.#updated(view);
  }

  /** Only the response to a submission says that it was repeated. */
  #updated(view: JobView): Job<Value> {
    return new Job(this.#session, this.repeated ? { ...view, repeated: true } : view);
  }

  /** Reruns a job that did not succeed, and returns the new job. A repeat returns the same one. */
  retry(): Promise<Job<Value>>;
  async retry(options?: unknown): Promise<Job<Value>> {
    checkNoOptions(options);
    const path = `${jobPath(this.id)}/retry`;
    return new Job(this.#session, await this.#session.request({ method: "POST", path }));
  }
}

/**
 * `failure` is why the job or step did not succeed, if it did not.
 * @internal
 */
export function readValue(name: string, failure: string | undefined, stored: StoredValue): unknown {
  if (failure !== undefined) throw new FermataError(`${name} did not succeed: ${failure}`);
  if (stored.value_error === undefined) return stored.value ?? null;
  throw new FermataError(`the value of ${name} was not stored: ${stored.value_error}`);
}

/**
 * With `step`, the children of that earlier step of the job.
 * @internal
 */
export async function* childrenOf(session: Session, id: string, step?: string): AsyncIterable<Job> {
  const query = new URLSearchParams({ limit: `${CHILDREN_PAGE}`, ...(step && { step }) });
  for (;;) {
    const request = { method: "GET", path: `${jobPath(id)}/children?${query.toString()}` } as const;
    const { items, after } = await (step
      ? session.requestForAttempt<ChildrenPage>(request)
      : session.request<ChildrenPage>(request));
    for (const item of items) yield new Job(session, item);
    if (!after) return;
    query.set("after", after);
  }
}

/** @internal */
export function encodeSubmission(
  id: string,
  event: string,
  options: SubmitOptions,
  tenant: TenantChoice,
): string {
  const { params, cost, dedupKey, delayMs, delayMaxMs, queueTimeoutMs, ...rest } = options;
  const fields = {
    dedup_key: dedupKey,
    delay_s: delaySeconds("delayMs", delayMs),
    delay_max_s: delaySeconds("delayMaxMs", delayMaxMs),
    queue_timeout_s:
      queueTimeoutMs == null ? undefined : toSeconds("queueTimeoutMs", queueTimeoutMs),
    ...rest,
    ...submissionTenantFields(tenant),
    id,
    event,
    cost: cost && checkCost(cost),
    limits: encodeLimits(options.limits),
    replace: checkBoolean("replace", options.replace) || undefined,
  };
  return withJson(fields, "params", encodeParams(params));
}
