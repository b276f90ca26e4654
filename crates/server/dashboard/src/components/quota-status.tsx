import type { Pool } from "../api/stream-types";
import type { PoolStatus, StoredQuota } from "../api/types";
import { meteredRates, pausedUntil } from "../rates";
import { reasonOf, StatusBadge } from "./pool-status";
import { Badge, Countdown } from "./values";

export function QuotaStatus(props: {
  quota: StoredQuota;
  row?: Pool | null;
  overridden?: boolean;
}) {
  const { quota, row } = props;
  const status = quota.usage.status ?? "ok";
  const until = pausedUntil(quota);
  const rates = meteredRates(quota);
  const overridden =
    props.overridden ||
    row?.override ||
    rates.some(
      ({ rate, usage }) => usage.limit - (usage.credit ?? 0) !== (rate.burst ?? rate.count),
    );
  const labels: Partial<Record<PoolStatus, string>> = {
    backing_off: "Paused",
    // Resume does not end an override of 0.
    paused: "Blocked",
    throttled: "Waiting",
  };
  const reason = !(until && status === "backing_off") && reasonOf(quota.usage.status_detail);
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
