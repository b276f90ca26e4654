import { useState } from "preact/hooks";
import { ApiError, request, resource, toApiError, withQuery } from "../api/http";
import type { Quota, StoredQuota } from "../api/types";
import { notify } from "../components/dialog";
import { Fields, Form } from "../components/form";
import { Card, Empty, PageHeader } from "../components/layout";
import { FailuresLink, StatusBadge } from "../components/pool-status";
import { NEW_RATE, QuotaEditor } from "../components/quota-editor";
import { type Column, PagedTable } from "../components/table";
import { Link, Ratio, RunsOut, Usage } from "../components/values";
import { describeRate, describeTenantLimits, ratePer } from "../format";
import { href, route } from "../state/route";
import { useIsAdmin } from "../state/session";

function Rates({ rates, usage }: StoredQuota) {
  if (!rates.length) return <span class="muted">No rate limit</span>;
  return (
    <div class="rates">
      {rates.map((rate, index) => {
        const { used, limit, unit, backoff_until } = usage.rates[index]!;
        return (
          <div key={index}>
            <Usage label={describeRate(rate)} value={used} max={limit} unit={unit} />
            <small>
              {rate.style === "token_bucket" ? describeRate(rate) : ratePer(rate)}
              {backoff_until && ", backing off"}
            </small>
            <RunsOut {...usage.rates[index]!} />
          </div>
        );
      })}
    </div>
  );
}

const COLUMNS: Column<StoredQuota>[] = [
  { title: "Quota", cell: ({ name }) => <Link to="quotas" id={name} /> },
  { title: "Usage", kind: "wide", cell: (quota) => <Rates {...quota} /> },
  {
    title: "Running",
    kind: "numeric",
    cell: ({ usage, max }) => <Ratio value={usage.running} max={max} />,
  },
  {
    title: "Queued",
    kind: "numeric",
    cell: ({ usage, queue }) => <Ratio value={usage.queued} max={queue} />,
  },
  {
    title: "Status",
    cell: ({ pool, usage }) => (
      <>
        <StatusBadge status={usage.status ?? "ok"} />
        <FailuresLink pool={pool} count={usage.recent_failures} />
      </>
    ),
  },
  {
    title: "Reserve",
    kind: "numeric",
    optional: true,
    cell: ({ reserve_percent }) => (reserve_percent ? `${reserve_percent}%` : undefined),
  },
  {
    title: "Each tenant",
    kind: "wide",
    optional: true,
    cell: ({ per_tenant }) => per_tenant && describeTenantLimits(per_tenant),
  },
];

const ACTIONS: Column<StoredQuota> = {
  title: "Actions",
  kind: "buttons",
  cell: ({ name }) => (
    <a class="button" href={withQuery(href("quotas", name), { view: "limits" })}>
      Edit
    </a>
  ),
};

// One request creates the whole quota: an empty one would lift the limits of a busy pool (S80).
function NewQuota() {
  const [draft, setDraft] = useState<Quota>({ rates: [NEW_RATE] });
  async function create() {
    const name = draft.name ?? "";
    try {
      await request("PUT", resource("quotas", name), draft, { "If-None-Match": "*" });
    } catch (error) {
      if (toApiError(error).status !== 412) throw error;
      throw new ApiError("A quota with this name already exists.", 412, "name");
    }
    notify("Quota created");
    location.hash = href("quotas", name);
  }
  return (
    <>
      <PageHeader
        title="New quota"
        parent="quotas"
        subtitle="Jobs that have its name as their capacity key are held to it at once."
      />
      <Form submit="Create" onSubmit={create}>
        <Card title="Definition">
          <div class="body">
            <Fields
              value={draft}
              onChange={setDraft}
              specs={{ name: { label: "Name", required: true } }}
            />
          </div>
        </Card>
        <QuotaEditor quota={draft} onChange={setDraft} />
      </Form>
    </>
  );
}

export function QuotasView() {
  const admin = useIsAdmin();
  const { view } = route.use().query;
  if (admin && view === "new") return <NewQuota />;
  return (
    <>
      <PageHeader title="Quotas" subtitle="Limits that jobs, events and takes use by name">
        {admin && (
          <a class="button primary" href="#/quotas?view=new">
            New quota
          </a>
        )}
      </PageHeader>
      <div class="card">
        <PagedTable
          path="quotas"
          columns={[...COLUMNS, admin && ACTIONS]}
          rowKey={(quota) => quota.name}
          empty={
            <Empty title="No quotas yet" command="fermata quota set crm --max 5 --rate 100/1m">
              {admin ? "Select New quota, or run:" : "Ask an administrator to run:"}
            </Empty>
          }
        />
      </div>
    </>
  );
}
