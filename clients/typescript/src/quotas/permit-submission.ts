// Builds the submission of a permit's job.
import {
  type Cost,
  type JobView,
  submissionTenantFields,
  type PermitDemand,
} from "../base/thread-messages";
import { now } from "../base/time";
import { Renewal } from "../cluster/renewals";
import type { Cluster } from "../cluster/shared";
import type { ApiResponse } from "../http/api-response";
import type { Delivery } from "../http/batch";
import { newJobId } from "../http/call";
import { TimeoutChecks } from "./early-timeout";

/** A timeout may be this much late if the cluster, which counts whole seconds, then explains it. */
const ROUNDING_MS_MAX = 250;
/** How long to wait for that explanation. */
const EXPLANATION_MS = 1000;
/** What the submissions of all permits share, as JSON without the braces. */
const PERMIT_FIELDS = JSON.stringify({
  executor: "caller",
  confirm_immediate: true,
  // No one would run a retry that the job inherits from the cluster's settings.
  limits: [{ type: "retry", amount: 0, duration: 0 }],
}).slice(1, -1);

/** One job. Every repeat of its submission must have the same body. */
export interface Submission {
  delivery: Delivery;
  wasQueued?: boolean;
  id: string;
  body: string;
  renewal: Renewal;
  /** The first request, until the wait takes its result. */
  first: Promise<ApiResponse> | undefined;
  timeoutChecks: TimeoutChecks | undefined;
  /** When to give up, if the cluster should report the timeout before that. */
  explainedBy?: number;
  warnings?: string[];
  mayQueue: boolean;
  /** The job as it was granted. */
  job?: JobView;
}

/** The cost is JSON text. */
export type LeaseDemand = Omit<PermitDemand, "cost"> & { cost?: string };

export interface FittedCost {
  cost?: string;
  costMax?: Cost;
  warnings?: string[];
}

export function newSubmission(
  cluster: Cluster,
  demand: LeaseDemand,
  mayQueue: boolean,
  { cost, costMax, warnings }: FittedCost = demand,
): Submission {
  const { quota, priority, deadline, leaseS, borrows, borrowsAttempt } = demand;
  const time = deadline < Infinity ? now() : 0;
  const timeoutS = mayQueue ? Math.max(0, Math.ceil((deadline - time) / 1000)) : 0;
  const expiresAt = time + timeoutS * 1000;
  const isExplained = timeoutS > 0 && expiresAt < deadline + ROUNDING_MS_MAX;
  const id = newJobId();
  const fields = JSON.stringify({
    quota,
    ...submissionTenantFields(demand),
    priority,
    cost_max: costMax,
    borrows,
    borrows_attempt: borrowsAttempt,
    lease_s: leaseS,
    queue_timeout_s: timeoutS < Infinity ? timeoutS : undefined,
  });
  const body = `{"id":"${id}",${PERMIT_FIELDS},${cost ? `"cost":${cost},` : ""}${fields.slice(1)}`;
  const delivery = { wasSent: false, batch: undefined, epoch: undefined };
  const renewal = new Renewal(cluster, id, leaseS * 1000, delivery);
  const mayEndEarly = demand.estimate && deadline < Infinity;
  const explainedBy = isExplained ? expiresAt + EXPLANATION_MS : undefined;
  return {
    id,
    body,
    renewal,
    first: undefined,
    timeoutChecks: mayEndEarly ? new TimeoutChecks(cluster, id, deadline, costMax) : undefined,
    explainedBy,
    warnings,
    mayQueue,
    delivery,
    job: undefined,
  };
}
