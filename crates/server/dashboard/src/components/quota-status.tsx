import type { Pool } from "../api/stream-types";
import type { PoolStatus, StoredQuota } from "../api/types";
import { nameRate, sentence } from "../format";
import { meteredRates, pausedUntil } from "../rates";
import { StatusBadge } from "./pool-status";
import { Badge, Countdown } from "./values";

/** Without waiting jobs, the server's status covers only the first rate. */
export function statusOf(quota: StoredQuota): PoolStatus {
  const { status, rates } = quota.usage;
  if (status && status !== "ok") return status;
  if (pausedUntil(quota)) return "backing_off";
  return rates.some((rate) => !rate.remaining) ? "at_limit" : "ok";
}

/** The server's reason, with words in place of window IDs. Failures are shown as a link instead. */
function reasonOf(quota: StoredQuota) {
  let text = (quota.usage.status_detail ?? "")
    .replace(/(^|; )\d+ jobs? failed in the last 24 hours/, "")
    .replace(/^; /, "")
    .replace("the rate limit of ", "")
    .replace(`an override of ${quota.pool} `, "an override ")
    .replace(`${quota.pool} is in`, "the quota is in");
  for (const { rate, usage } of meteredRates(quota).reverse()) {
    text = text.replace(usage.window, `the limit on ${nameRate(rate)}`);
  }
  return sentence(
    text.replace("its tenant's rate is in a backoff", "the next job's tenant is paused"),
  );
}

export function QuotaStatus(props: {
  quota: StoredQuota;
  row?: Pool | null;
  overridden?: boolean;
}) {
  const { quota, row } = props;
  const status = statusOf(quota);
  const until = pausedUntil(quota, row);
  const rates = meteredRates(quota);
  const overridden =
    props.overridden ||
    row?.override ||
    rates.some(({ rate, usage }) => usage.limit !== (rate.burst ?? rate.count));
  const labels: Partial<Record<PoolStatus, string>> = {
    // One paused tenant does not pause the quota.
    backing_off: until ? "Paused" : "Waiting",
    // Resume does not end an override of 0.
    paused: "Blocked",
    throttled: "Waiting",
  };
  const reason = !(until && status === "backing_off") && reasonOf(quota);
  return (
    <>
      <div class="badges">
        <StatusBadge status={status} label={labels[status]} />
        {overridden && <Badge tone="info">Override</Badge>}
        {rates.some(({ usage }) => usage.runs_out_at && usage.remaining) && (
          <Badge tone="warn">Running out</Badge>
        )}
      </div>
      {reason && <small>{reason}</small>}
      {until && (
        <small>
          Resumes in <Countdown at={until} />
          {row?.backoff_key && `, paused by ${row.backoff_key}`}
        </small>
      )}
    </>
  );
}
