// Submits a client's jobs. The worker thread combines those of one tick into batches.
import { randomUUID } from "node:crypto";
import { decodeError, isFailed, type JobView } from "../base/thread-messages";
import type { Session } from "../cluster/session";
import { inContext } from "../context/defaults";
import { ApiError, FermataError, messageOf, shown } from "../errors";
import { briefJob } from "../http/api-response";
import { chooseTenant } from "../quotas/inherited-tenant";
import { checkSubmitOptions, encodeSubmission, Job, type SubmitOptions } from "./job";
import { SubmitManyError } from "./submit-many-error";

/** One job. A repeat has the same ID, so it cannot make a second one. */
interface Submission {
  id: string;
  event: string;
  quota: string;
  body: string;
  hasChosenId: boolean;
}

const isEventMissing = (error: unknown) =>
  error instanceof ApiError && error.code === "event_missing";

const asOutcome = (error: unknown) =>
  error instanceof FermataError ? error : new FermataError(messageOf(error), { cause: error });

function repeatWarnings(job: JobView): string[] {
  if (job.result !== "failed" && job.result !== "cancelled") return [];
  const outcome = job.result === "failed" ? "has failed" : "was cancelled";
  return [`job ${job.id} was submitted before and ${outcome}, so nothing runs; ${advice(job)}`];
}

function advice({ id, retried_as, replaced_by }: JobView): string {
  if (retried_as) return `its rerun is job ${retried_as}`;
  if (replaced_by) return `job ${replaced_by} has replaced it`;
  return `rerun it with job.retry() or \`fermata job rerun ${id}\``;
}

/** @internal */
export class Submitter {
  constructor(
    private readonly session: Session,
    private readonly tasks: { createIfDeclared(event: string): Promise<boolean> },
  ) {}

  async submit(event: string, options: SubmitOptions): Promise<Job> {
    const submission = this.#encode(event, options);
    try {
      return await this.#send(submission);
    } catch (error) {
      // A task may be submitted before its first worker has started.
      if (!isEventMissing(error) || !(await this.tasks.createIfDeclared(event))) throw error;
      return this.#send(submission);
    }
  }

  /** Throws before it sends anything if an item is invalid. `field` names the list in errors. */
  async submitMany<T>(
    field: string,
    items: Iterable<T>,
    read: (item: T) => [event: string, SubmitOptions],
  ): Promise<Job[]> {
    if (typeof items !== "object" || !items?.[Symbol.iterator]) {
      throw new TypeError(`invalid ${field}: got ${shown(items)}, expected an array`);
    }
    const submissions = Array.from(items, (item, at) => {
      try {
        return this.#encode(...read(item));
      } catch (error) {
        if (error instanceof FermataError) throw error;
        const Type = error instanceof RangeError ? RangeError : TypeError;
        throw new Type(`${field}[${at}]: ${messageOf(error)}`, { cause: error });
      }
    });
    const outcomes = await this.#sendAll(submissions);
    if (outcomes.every((it) => it instanceof Job)) return outcomes;
    throw new SubmitManyError(outcomes);
  }

  async #sendAll(submissions: Submission[]): Promise<(Job | FermataError)[]> {
    const outcomes = await Promise.all(submissions.map((it) => this.#send(it).catch(asOutcome)));
    if (!outcomes.some(isEventMissing)) return outcomes;
    // Only now, or later jobs would overtake those that found no event.
    const creations = new Map<string, Promise<boolean>>();
    const resubmit = async (submission: Submission, error: Job | FermataError) => {
      const { event } = submission;
      if (!creations.has(event)) creations.set(event, this.tasks.createIfDeclared(event));
      return (await creations.get(event)) ? this.#send(submission) : error;
    };
    return Promise.all(
      outcomes.map(async (outcome, at) =>
        isEventMissing(outcome) ? resubmit(submissions[at]!, outcome).catch(asOutcome) : outcome,
      ),
    );
  }

  #encode(event: string, options: SubmitOptions): Submission {
    checkSubmitOptions(options);
    const id = options.id ?? randomUUID();
    const quota = options.quota ?? "";
    const spec = inContext(options);
    const tenant = chooseTenant(this.session, quota, spec.tenant);
    const body = encodeSubmission(id, event, spec, tenant);
    return { id, event, quota, body, hasChosenId: id === options.id };
  }

  #send({ id, event, quota, body, hasChosenId }: Submission): Promise<Job> {
    const { session } = this;
    return session.declared.withQuota(quota, async () => {
      const outcome = await session.submit(body, hasChosenId);
      if (typeof outcome === "string") return new Job(session, briefJob(id, outcome));
      if (isFailed(outcome)) throw decodeError(outcome.error);
      // Only this client's own retry can have repeated a generated ID.
      const repeated = hasChosenId && outcome.repeated;
      const warnings = [...(outcome.warnings ?? []), ...(repeated ? repeatWarnings(outcome) : [])];
      for (const text of warnings) session.warn(`event "${event}": ${text}`);
      return new Job(session, { ...outcome, repeated, warnings });
    });
  }
}
