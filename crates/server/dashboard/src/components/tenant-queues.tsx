import { withQuery } from "../api/http";
import type { Topics } from "../api/stream-types";
import { CancelJobsDialog } from "../dialogs/bulk";
import { list, number } from "../format";
import { scopeOf } from "../state/route";
import { useIsAdmin, useReadsAll } from "../state/session";
import { DialogButton } from "./dialog";
import { Card } from "./layout";
import { WaitBadge } from "./pool-status";
import { Table } from "./table";
import { Bar, Link, WindowLink } from "./values";

export function TenantQueues({ tenant_queues: queues = [], row }: Topics["pool"]) {
  const admin = useIsAdmin();
  const readsAll = useReadsAll();
  if (!row || !queues.length) return null;
  const { tenants = 0, queued } = row;
  return (
    <Card
      title="Backlog by tenant"
      aside={list(
        tenants > queues.length &&
          `${readsAll ? "Largest" : "Your"} ${queues.length} of ${number(tenants)}`,
        queues.length > 5 && "scroll for more",
      )}
    >
      <div class="short">
        <Table
          rows={queues}
          rowKey={(queue) => queue.tenant}
          columns={[
            {
              title: "Tenant",
              cell: ({ tenant }) => (
                <a
                  class="id"
                  href={withQuery("#/jobs", { ...scopeOf(row), tenant, state: "queued" })}
                >
                  {tenant}
                </a>
              ),
            },
            {
              title: "Queued",
              cell: ({ waiting }) => (
                <div class="usage">
                  <b>{number(waiting)}</b>
                  <Bar label="Share of the backlog" value={waiting} max={queued} tone="warn" />
                </div>
              ),
            },
            {
              title: "Next job",
              kind: "wide",
              cell: (queue) => <Link to="jobs" id={queue.head} />,
            },
            {
              title: "Status",
              kind: "wide",
              cell: ({ waits_for, waits_for_tenant_slot }) => (
                <>
                  <WaitBadge waits_for={waits_for} waits_for_tenant_slot={waits_for_tenant_slot} />
                  {waits_for?.gate === "rate" && (
                    <span>
                      {" "}
                      by <WindowLink id={waits_for.id} quota={row.quota} />
                    </span>
                  )}
                </>
              ),
            },
            admin && {
              title: "Actions",
              kind: "buttons",
              cell: ({ tenant }) => (
                <DialogButton label="Cancel jobs">
                  <CancelJobsDialog filter={{ ...scopeOf(row), tenant }} />
                </DialogButton>
              ),
            },
          ]}
        />
      </div>
    </Card>
  );
}
