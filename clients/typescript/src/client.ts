import { randomUUID } from "node:crypto";
import type { FermataOptions } from "./config";
import { encodeDefinition, type QuotaDefinition } from "./definition";
import { encodeLaunch, Job, type SubmitOptions } from "./job";
import { decodeError, jobPath, type JobView, quotaPath } from "./protocol";
import { Quota } from "./quota";
import { Session } from "./session";

/** A client for one cluster. It connects on first use and does not need to be closed. */
export class Fermata {
  readonly #session: Session;

  constructor(options: string | readonly string[] | FermataOptions = {}) {
    const isUrl = typeof options === "string" || Array.isArray(options);
    this.#session = new Session(isUrl ? { url: options } : (options as FermataOptions));
  }

  /** Refers to an existing quota, without sending a request. */
  quota(name: string): Quota {
    return new Quota(this.#session, name);
  }

  /** Creates a quota or replaces its whole definition. Needs an admin key. */
  async defineQuota(name: string, definition: QuotaDefinition): Promise<Quota> {
    const quota = this.quota(name);
    const body = JSON.stringify(encodeDefinition(definition));
    await this.#session.request({ method: "PUT", path: quotaPath(name), body });
    this.#session.remember(name, definition);
    return quota;
  }

  /** Launches an event as a job for the cluster's workers. */
  async submit(event: string, options: SubmitOptions = {}): Promise<Job> {
    const id = options.id ?? randomUUID();
    const body = JSON.stringify(encodeLaunch(id, event, options));
    const outcome = await this.#session.launch(body);
    if (typeof outcome === "string") return new Job(this.#session, { id, state: outcome });
    if ("error" in outcome) throw decodeError(outcome.error);
    return new Job(this.#session, outcome);
  }

  /** Reads a job. */
  async job(id: string): Promise<Job> {
    const view = await this.#session.request<JobView>({ method: "GET", path: jobPath(id) });
    return new Job(this.#session, view);
  }
}
