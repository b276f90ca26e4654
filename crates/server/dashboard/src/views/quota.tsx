import { request, resource, withQuery } from "../api/http";
import type { Topics } from "../api/stream-types";
import type { Quota, RateUsage, StoredQuota, TenantUsage } from "../api/types";
import { Confirm } from "../components/dialog";
import { DocumentForm } from "../components/document-form";
import { FlowTiles } from "../components/flow";
import { History } from "../components/history";
import { Card, Empty, LoadState, PageHeader, Tile } from "../components/layout";
import { PoolStatus, StatusBadge } from "../components/pool-status";
import { QuotaEditor } from "../components/quota-editor";
import { type Column, PagedTable, Table } from "../components/table";
import { TenantQueues } from "../components/tenant-queues";
import { Count, Countdown, Link, Ratio, RunsOut, Usage } from "../components/values";
import { describeRate, describeRateOptions, describeTenantLimits, number, words } from "../format";
import { usePoll } from "../state/poll";
import { href, route } from "../state/route";
import { useIsAdmin } from "../state/session";
import { useBlocker, useStream } from "../state/stream";

function RateMeter({ label, usage }: { label: string; usage: RateUsage }) {
  return (
    <>
      <Usage label={label} value={usage.used} max={usage.limit} unit={usage.unit} />
      <RunsOut {...usage} />
      {usage.backoff_until && (
        <small>
          Backoff ends in <Countdown at={usage.backoff_until} />
        </small>
      )}
    </>
  );
}

function Rates({ quota }: { quota: StoredQuota }) {
  return (
    <Card title="Rates">
      <Table
        rows={quota.rates.map((rate, index) => ({ rate, usage: quota.usage.rates[index]! }))}
        rowKey={({ usage }) => usage.window}
        empty={<p class="body muted">This quota has no rates.</p>}
        columns={[
          {
            title: "Rate",
            cell: ({ rate, usage }) => (
              <>
                {describeRate(rate)}
                <small>{rate.period ? rate.time_zone : words(describeRateOptions(rate))}</small>
                {usage.limit !== (rate.burst ?? rate.count) && <small>Overridden</small>}
              </>
            ),
          },
          {
            title: "Usage",
            kind: "wide",
            cell: ({ rate, usage }) => <RateMeter label={describeRate(rate)} usage={usage} />,
          },
          {
            title: "Remaining",
            kind: "numeric",
            cell: ({ usage }) => <Count value={usage.remaining} />,
          },
          {
            title: "Resets in",
            kind: "numeric",
            cell: ({ usage }) => <Countdown at={usage.resets_at} />,
          },
          {
            title: "Window ID",
            kind: "wide",
            cell: ({ usage }) => <Link to="pools" id={usage.window} />,
          },
        ]}
      />
    </Card>
  );
}

function Tenants({ quota }: { quota: StoredQuota }) {
  const limits = quota.per_tenant;
  const rates = (limits?.rates ?? []).map((rate, index): Column<TenantUsage> => {
    const title = describeRate(rate);
    return {
      title,
      kind: "wide",
      // The tenants are loaded separately, so their rates can lag behind an edit.
      cell: ({ rates }) => rates[index] && <RateMeter label={title} usage={rates[index]} />,
    };
  });
  return (
    <Card title="Tenants" aside={limits && `Each: ${describeTenantLimits(limits)}`}>
      <PagedTable<TenantUsage>
        path={`${resource("quotas", quota.name)}/tenants`}
        rowKey={(usage) => usage.tenant}
        empty={
          <Empty title="No active tenants">
            A tenant appears while it has unfinished work or an open window.
          </Empty>
        }
        columns={[
          { title: "Tenant", cell: (usage) => usage.tenant },
          {
            title: "Running",
            kind: "numeric",
            cell: (usage) => <Ratio value={usage.running} max={limits?.max} />,
          },
          {
            title: "Queued",
            kind: "numeric",
            cell: (usage) => <Ratio value={usage.queued} max={limits?.queue} />,
          },
          ...rates,
        ]}
      />
    </Card>
  );
}

function Overview({ quota, live }: { quota: StoredQuota; live?: Topics["pool"] }) {
  const { pool, usage } = quota;
  const blocker = useBlocker(live?.row);
  const overridden = live?.row?.override?.amount;
  return (
    <>
      <div>
        {live?.row ? <PoolStatus pool={live.row} /> : <StatusBadge status={usage.status ?? "ok"} />}
      </div>
      <div class="tiles">
        <Tile label="Running" value={<Ratio value={usage.running} max={overridden ?? quota.max} />}>
          {overridden != null &&
            `Overridden; the quota allows ${quota.max == null ? "any number" : number(quota.max)}`}
        </Tile>
        <Tile label="Queued" value={<Ratio value={usage.queued} max={quota.queue} />}>
          jobs and takes
        </Tile>
        <Tile label="Reserve" value={`${quota.reserve_percent ?? 0}%`}>
          left unused by work of negative priority
        </Tile>
        <Tile label="Revision" value={quota.revision} />
        <FlowTiles pool={pool} flow={usage.flow} failures={usage.recent_failures} />
      </div>
      <Rates quota={quota} />
      {live && <TenantQueues {...live} />}
      <History id={pool} live={live} blocker={blocker} initial="24h" />
      <Tenants quota={quota} />
    </>
  );
}

function Editor({ path }: { path: string }) {
  return (
    <>
      <p class="muted">
        Edits apply at once, also to queued jobs. What was used stays used, and an override still
        wins.
      </p>
      <DocumentForm<Quota> path={path}>
        {(quota, onChange) => <QuotaEditor quota={quota} onChange={onChange} />}
      </DocumentForm>
    </>
  );
}

function Actions({ quota: { name, pool } }: { quota: StoredQuota }) {
  const admin = useIsAdmin();
  async function remove() {
    await request("DELETE", resource("quotas", name));
    location.hash = "#/quotas";
  }
  return (
    <>
      <a class="button" href={href("pools", pool)}>
        Pool
      </a>
      <a class="button" href={withQuery("#/jobs", { pool })}>
        All jobs
      </a>
      {admin && (
        <Confirm label="Delete" title={`Delete ${name}?`} done="Quota deleted" onSubmit={remove}>
          Launches and takes that name this quota will fail. Jobs with its capacity key will follow
          their own limits.
        </Confirm>
      )}
    </>
  );
}

export function QuotaView({ id }: { id: string }) {
  const path = resource("quotas", id);
  const state = usePoll<StoredQuota>(path);
  const live = useStream(["pool"], { pool: `cap:${id}`, limit: 1 }).pool;
  const view = route.use().query.view === "limits" ? "limits" : undefined;
  if (state.error?.status === 404) {
    return (
      <>
        <PageHeader title={id} parent="quotas" />
        <Empty title="Quota not found">
          Check the name, or <a href="#/quotas">list all quotas</a>.
        </Empty>
      </>
    );
  }
  return (
    <>
      <PageHeader title={id} parent="quotas">
        {state.data && <Actions quota={state.data} />}
      </PageHeader>
      <nav class="tabs" aria-label="Quota">
        {[undefined, "limits"].map((tab) => (
          <a
            key={tab}
            href={withQuery(href("quotas", id), { view: tab })}
            aria-current={tab === view ? "page" : undefined}
          >
            {words(tab ?? "usage")}
          </a>
        ))}
      </nav>
      <LoadState {...state} />
      {state.data && (view ? <Editor path={path} /> : <Overview quota={state.data} live={live} />)}
    </>
  );
}
