import { withQuery } from "../api/http";
import type { Topics } from "../api/stream-types";
import type { TenantQueue } from "../api/types";
import { CancelJobsDialog } from "../dialogs/bulk";
import { list, number, words } from "../format";
import { scopeOf } from "../state/route";
import { useIsAdmin, useReadsAll } from "../state/session";
import { DialogButton } from "./dialog";
import { Card } from "./layout";
import { PauseText } from "./pause";
import { Table } from "./table";
import { Bar, Link, TenantLink, WindowLink } from "./values";

function waitsFor({ waits_for, waits_for_tenant_slot, pause }: TenantQueue, quota?: string) {
  if (pause) return <PauseText pause={pause} />;
  if (waits_for?.gate === "rate") return <WindowLink id={waits_for.id} quota={quota} />;
  return waits_for_tenant_slot ? "Tenant's slot" : words(waits_for?.gate ?? "its turn");
}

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
              cell: ({ tenant }) =>
                row.quota ? (
                  <TenantLink quota={row.quota} tenant={tenant} />
                ) : (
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
                  <Bar label="Share of the backlog" value={waiting} max={queued} />
                </div>
              ),
            },
            {
              title: "Next job",
              kind: "wide",
              cell: (queue) => <Link to="jobs" id={queue.head} />,
            },
            { title: "Waits for", kind: "wide", cell: (queue) => waitsFor(queue, row.quota) },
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
