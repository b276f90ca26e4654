import { randomUUID } from "node:crypto";
import { stringifyExactly } from "./bigints";
import { CLIENT_OPTIONS, type FermataOptions } from "./config";
import { checkWorkOptions, type Context, inContext, runInContext } from "./context";
import type { QuotaDefinition } from "./definition";
import type { FetchOptions } from "./fetch";
import type { Handler, WorkerOptions } from "./handlers/options";
import { Worker } from "./handlers/worker";
import { chooseTenant } from "./inherited-tenant";
import { checkSubmitOptions, encodeSubmission, Job, type SubmitOptions } from "./job";
import type { QuotaChoice } from "./limiter";
import { checkNames, checkNoOptions, isLiteral } from "./options";
import type { PresetChoice } from "./presets";
import { decodeError, isFailed, jobPath, type JobView } from "./protocol";
import { FETCH_OPTIONS, Quota } from "./quota";
import { Session } from "./session";
import { briefJob } from "./worker/answer";

/** A client for one cluster. It connects on first use and does not need to be closed. */
export class Fermata {
  readonly #session: Session;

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
  async submit(event: string, options: SubmitOptions = {}): Promise<Job> {
    checkSubmitOptions(options);
    const id = options.id ?? randomUUID();
    const quota = options.quota ?? "";
    const spec = inContext(options);
    const tenant = chooseTenant(this.#session, quota, spec.tenant);
    const body = stringifyExactly(encodeSubmission(id, event, spec, tenant));
    return this.#session.declared.withQuota(quota, async () => {
      const outcome = await this.#session.submit(body, id === options.id);
      if (typeof outcome === "string") return new Job(this.#session, briefJob(id, outcome));
      if (isFailed(outcome)) throw decodeError(outcome.error);
      for (const text of outcome.warnings ?? []) this.#session.warn(`event "${event}": ${text}`);
      return new Job(this.#session, outcome);
    });
  }

  /** Creates a worker with a function for each event. It sends no request until it is run. */
  worker(handlers: Record<string, Handler>, options: WorkerOptions = {}): Worker {
    return new Worker(this.#session, handlers, options);
  }

  /** Reads a job. */
  job(id: string): Promise<Job>;
  async job(id: string, options?: unknown): Promise<Job> {
    checkNoOptions(options);
    const view = await this.#session.request<JobView>({ method: "GET", path: jobPath(id) });
    return new Job(this.#session, view);
  }
}
