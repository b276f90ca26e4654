// Builds the requests of one permit. A job's ID needs no escaping.
import {
  type Charge,
  type PackedReport,
  type PermitDemand,
  type Post,
  quotaPath,
  submissionTenantFields,
  tenantFields,
} from "../base/thread-messages";
import type { Delivery } from "../http/batch";
import { newJobId } from "../http/call";

/** The description of a non-zero code that the cluster does not count as a failure. */
const WITHDRAWN = "withdrawn";
/** What the submissions of all permits share, as JSON without the braces. */
const PERMIT_FIELDS = JSON.stringify({
  executor: "caller",
  confirm_immediate: true,
  // No one would run a retry that the job inherits from the cluster's settings.
  limits: [{ type: "retry", amount: 0, duration: 0 }],
}).slice(1, -1);

/** The cost is JSON text. */
export type LeaseDemand = Omit<PermitDemand, "cost"> & { cost?: string };

export class PermitRequests {
  id = "";
  /** That of the latest job. Every repeat must have the same body. */
  submission: Post | undefined;
  delivery: Delivery | undefined;

  constructor(readonly demand: LeaseDemand) {}

  /** Whether the submission may have reached the cluster, or still may. */
  get mayBeApplied(): boolean {
    return Boolean(this.delivery?.wasSent || this.delivery?.batch);
  }

  newSubmission(queueTimeoutS: number): void {
    const { demand } = this;
    const { cost } = demand;
    const id = (this.id = newJobId());
    const fields = JSON.stringify({
      quota: demand.quota,
      ...submissionTenantFields(demand),
      ...demand.estimate?.fields,
      priority: demand.priority,
      borrows: demand.borrows,
      borrows_attempt: demand.borrowsAttempt,
      lease_s: demand.leaseS,
      queue_timeout_s: queueTimeoutS < Infinity ? queueTimeoutS : undefined,
    });
    const body = `{"id":"${id}",${PERMIT_FIELDS},${cost ? `"cost":${cost},` : ""}${fields.slice(1)}`;
    this.submission = { path: "/v1/jobs", body, traceparent: demand.traceparent };
    this.delivery = { wasSent: false, batch: undefined, epoch: undefined };
  }

  confirmation(attempt: number): Post {
    return this.#followUp("started", JSON.stringify({ attempt }));
  }

  heartbeat(attempt: number | undefined): Post {
    return this.#followUp("heartbeat", JSON.stringify({ attempt }));
  }

  /** With `lenient`, an invalid detail does not keep the slot taken. */
  completion(attempt: number, report: PackedReport): Post {
    if (typeof report === "string") {
      const cost = report && `,"cost":${report},"lenient":true`;
      return this.#followUp("completed", `{"attempt":${attempt},"code":0${cost}}`);
    }
    const { outcome, failure, throttledMs, tenantOnly } = report;
    const description = failure ?? (outcome === "succeeded" ? undefined : WITHDRAWN);
    const tenant = tenantOnly || undefined;
    const body = JSON.stringify({
      attempt,
      code: description === undefined ? 0 : 1,
      description,
      cost: report.cost,
      fit: report.fit,
      usage_id: report.usageId,
      throttled:
        throttledMs === undefined ? undefined : { retry_after_s: throttledMs / 1000, tenant },
      refused: report.refused,
      // The limits of a tenant's own account do not concern the whole quota.
      vendor: report.readings?.length && !tenantOnly ? report.readings : undefined,
      lenient: true,
    });
    return this.#followUp("completed", body);
  }

  /** The cluster may have given the job the `tenant` of a permit in a related quota. */
  charge(charge: Charge, tenant = this.demand.tenant): Post {
    const { quota, tenantSource } = this.demand;
    const body = JSON.stringify({ ...charge, ...tenantFields({ tenant, tenantSource }) });
    return { path: `${quotaPath(quota)}/charge`, body };
  }

  /** With the quota, the leader also stops a submission that is still on its way. */
  withdrawal(): Post {
    return this.#followUp("withdraw", JSON.stringify({ quota: this.demand.quota }));
  }

  #followUp(action: string, body: string): Post {
    return { path: `/v1/jobs/${this.id}/${action}`, body };
  }
}
