// Ends a permit's job.
import {
  type Charge,
  type Cost,
  jobPath,
  type JobView,
  type Post,
  quotaPath,
  type Report,
  type TenantChoice,
  tenantFields,
} from "../base/thread-messages";
import { counted, isCostError, refunded } from "../cluster/definitions";
import { hasEnded } from "../cluster/renewals";
import type { Cluster } from "../cluster/shared";
import { ApiError, messageOf } from "../errors";
import { bodyOf } from "../http/api-response";
import type { Delivery } from "../http/batch";

/** The description of a non-zero code that the cluster does not count as a failure. */
const WITHDRAWN = "withdrawn";

/** The completion of an attempt that succeeded. `cost` is JSON text or empty, and `id` needs no escaping. */
export const successPost = (id: string, attempt: number, cost: string): Post => ({
  path: `/v1/jobs/${id}/completed`,
  body: `{"attempt":${attempt},"code":0${cost && `,"cost":${cost}`}}`,
});

/** The requests that end one job. They keep trying for as long as its lease may last. */
export class Completion {
  /** Set if the cluster rejected a part of the report. */
  warning: string | undefined;

  constructor(
    private readonly cluster: Cluster,
    private readonly id: string,
    private readonly quota: string,
    private readonly leaseS: number,
    private readonly submission: Delivery,
  ) {}

  /** Completes the job's attempt. Returns whether the job goes on to another one. */
  async complete(
    job: JobView,
    { outcome, failure, cost, actualCost, throttledMs, readings, refused, tenantOnly }: Report,
  ): Promise<boolean> {
    const description = failure ?? (outcome === "succeeded" ? undefined : WITHDRAWN);
    const code = description === undefined ? 0 : 1;
    const tenant = tenantOnly || undefined;
    const throttled =
      throttledMs === undefined ? undefined : { retry_after_s: throttledMs / 1000, tenant };
    const isFollowed =
      readings?.length && !tenantOnly && (await this.cluster.definitions.followsVendor(this.quota));
    const vendor = isFollowed ? readings : undefined;
    const usage_id = actualCost?.usageId;
    const { attempt } = job;
    const send = async (cost?: Cost) => {
      const body = { attempt, code, description, cost, throttled, vendor, refused, usage_id };
      return !(await this.#post(`${jobPath(this.id)}/completed`, body)).ended_at;
    };
    try {
      // A confirmed start is not refunded, but it can be settled at 0.
      const actual = outcome === "unused" ? await this.#zeroCost(job) : cost;
      if (!actual) return await send();
      return await send(actual).catch(async (error: Error) => {
        if (!isCostError(error)) throw error;
        this.warning = error.message;
        const definition = await this.cluster.definitions.read(this.quota);
        const known = counted(actualCost ?? { units: actual }, definition);
        return send(known).catch(() => send());
      });
    } catch (error) {
      if (!hasEnded(error)) throw error;
      // The repeat of a throttled completion finds the job requeued by the first request.
      return (error as ApiError).code === "stale_attempt";
    }
  }

  /** Follows the completion, which may register the usage ID. Returns a warning if it fails. */
  async charge(charges: Charge[], tenant: TenantChoice): Promise<string | undefined> {
    const path = `${quotaPath(this.quota)}/charge`;
    const send = (charge: Charge): Promise<unknown> =>
      this.#post(path, { ...charge, ...tenantFields(tenant) }).catch((error) => {
        const isConflict = error instanceof ApiError && error.code === "id_conflict";
        if (!isConflict || charge.if_known) throw error;
        // Another tenant started the work, and pays for it.
        return send({ ...charge, if_known: true });
      });
    const sent = await Promise.allSettled(charges.map(send));
    const failed = sent.find((it) => it.status === "rejected");
    if (!failed) return undefined;
    return `cannot charge a batch or background call until it is read again: ${messageOf(failed.reason)}`;
  }

  /** Ends the job, whose current attempt no one runs. */
  async withdraw(): Promise<void> {
    const cancel = () =>
      this.#post(`${jobPath(this.id)}/cancel`).catch((error) => {
        if (!(error instanceof ApiError && error.code === "final")) throw error;
      });
    const job = await cancel().catch(async (error) => {
      if (!hasEnded(error)) throw error;
      // The submission may still be on its way. A job that never starts takes its ID, or finds it taken.
      const { id, quota, leaseS } = this;
      const blocker = { id, quota, executor: "caller", lease_s: leaseS, delay_s: 2 * leaseS };
      await this.#post("/v1/jobs", blocker).catch((error) => {
        if (!(error instanceof ApiError)) throw error;
      });
      return cancel();
    });
    // A confirmed job keeps its slot until it is completed.
    if (job?.state === "active") await this.complete(job, { outcome: "unused" });
  }

  async #zeroCost(job: JobView): Promise<Cost> {
    const units = job.cost ?? {};
    const adjust = refunded.bind(undefined, units);
    return adjust((await this.cluster.definitions.current(this.quota, { units }, adjust)) ?? {});
  }

  async #post(path: string, body?: object): Promise<JobView> {
    const post = { path, body: JSON.stringify(body) };
    const options = { persistMs: this.leaseS * 1000, follows: this.submission };
    return bodyOf(await this.cluster.releases.send(post, options));
  }
}
