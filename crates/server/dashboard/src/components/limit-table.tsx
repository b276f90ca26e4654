import type { Condition, LimitUsage } from "../api/types";
import { LimitMeter } from "./limit-meter";
import { Table } from "./table";
import { Countdown, Link, Ratio } from "./values";

function holder({ tenant, plan }: LimitUsage) {
  if (!tenant) return "Shared";
  return plan ? `This tenant, on plan ${plan}` : "This tenant";
}

/** Limits of several quotas, each with its owner and what is left. */
export function LimitTable({
  limits,
  condition,
}: {
  limits: LimitUsage[];
  condition?: Condition | null;
}) {
  return (
    <div class="halves">
      <Table
        // Every quota has a queue, which matters only once it is used.
        rows={limits.filter(({ kind, used, tenant }) => kind !== "queue" || used || tenant)}
        rowKey={(_, index) => index}
        empty={<p class="body muted">No limits.</p>}
        columns={[
          {
            title: "Quota",
            cell: (limit) => (
              <>
                <Link to="quotas" id={limit.quota} />
                <small>{holder(limit)}</small>
              </>
            ),
          },
          {
            title: "Used",
            kind: "wide",
            cell: (limit) => <LimitMeter limit={limit} condition={condition} />,
          },
          {
            title: "Left",
            kind: "numeric",
            cell: ({ remaining, unit }) => <Ratio value={remaining} unit={unit} />,
          },
          {
            title: "Resets in",
            kind: "numeric",
            cell: ({ resets_at }) => <Countdown at={resets_at} />,
          },
        ]}
      />
    </div>
  );
}
