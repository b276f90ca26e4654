import { useLayoutEffect } from "preact/hooks";
import { cursorBefore } from "../api/http";
import type { Pool, Topics } from "../api/stream-types";
import type { StoredQuota } from "../api/types";
import { Filter } from "../components/filter";
import { Empty, LoadState, PageHeader } from "../components/layout";
import { FailuresLink, FailuresNotice, isTrouble } from "../components/pool-status";
import { ParentRate, QuotaLinks } from "../components/quota-family";
import { RateMeter } from "../components/quota-rates";
import { QuotaStatus } from "../components/quota-status";
import { Sparkline } from "../components/sparkline";
import { type Column, Pager, Table, usePages } from "../components/table";
import { Countdown, Link, Ratio } from "../components/values";
import { type MeteredRate, scarcestRate } from "../rates";
import { useQuotas } from "../state/quota";
import { redirectHome, route } from "../state/route";
import { useIsAdmin } from "../state/session";
import { useStream } from "../state/stream";
import { NewQuota } from "./new-quota";

const POOLS_MAX = 200;
const NAMED_MAX = 10;
const CHILDREN_MAX = 3;

interface Row {
  quota: StoredQuota;
  pool?: Pool;
  overridden?: boolean;
  scarcest?: MeteredRate;
  byName: Map<string, StoredQuota>;
}

const COLUMNS: Column<Row>[] = [
  {
    title: "Quota",
    cell: ({ quota }) => (
      <>
        <Link to="quotas" id={quota.name} />
        {quota.usage.children && (
          <small>
            Parent of <QuotaLinks names={quota.usage.children} max={CHILDREN_MAX} />
          </small>
        )}
      </>
    ),
  },
  {
    title: "Scarcest rate",
    kind: "wide",
    cell: ({ quota, scarcest, byName }) => (
      <>
        {scarcest ? <RateMeter {...scarcest} /> : <span class="muted">No shared rate</span>}
        {quota.parents?.map((name, index) => (
          <ParentRate key={index} name={name} parent={byName.get(name)} />
        ))}
      </>
    ),
  },
  {
    title: "Last hour",
    kind: "wide",
    cell: ({ quota, scarcest }) => <Sparkline pool={quota.pool} unit={scarcest?.rate.unit} />,
  },
  {
    title: "Running",
    kind: "numeric",
    cell: ({ quota, pool }) => (
      <Ratio value={quota.usage.running} max={pool?.override?.amount ?? quota.max} />
    ),
  },
  {
    title: "Queued",
    kind: "numeric",
    cell: ({ quota: { usage } }) => (
      <>
        <Ratio value={usage.queued} />
        {usage.flow?.drain === "not_draining" && <small class="bad toned">Not draining</small>}
        {usage.flow?.drains_at && (
          <small>
            Drains in <Countdown at={usage.flow.drains_at} />
          </small>
        )}
      </>
    ),
  },
  {
    title: "Status",
    kind: "wide",
    cell: ({ quota, pool, overridden }) => (
      <>
        <QuotaStatus quota={quota} row={pool} overridden={overridden} />
        <FailuresLink scope={{ quota: quota.name }} count={quota.usage.recent_failures} />
      </>
    ),
  },
];

/** Points to what the table leaves out: quotas on other pages, and pools without a quota. */
function Elsewhere({ pools, shown }: { pools: Pool[]; shown: StoredQuota[] }) {
  const troubled = pools.filter((pool) => isTrouble(pool.status));
  const names = new Set(troubled.flatMap((pool) => pool.quota ?? []));
  for (const { name } of shown) names.delete(name);
  const inlineTrouble = troubled.some((pool) => !pool.quota);
  const onlyInline = !shown.length && pools.some((pool) => !pool.quota);
  return (
    <>
      {names.size > 0 && (
        <p class="notice warn actions">
          In trouble on other pages:
          {[...names].slice(0, NAMED_MAX).map((name) => (
            <Link key={name} to="quotas" id={name} />
          ))}
          {names.size > NAMED_MAX && "and others"}
        </p>
      )}
      {(inlineTrouble || onlyInline) && (
        <p class={`notice ${inlineTrouble ? "warn" : "info"}`}>
          Pools with inline limits are {inlineTrouble ? "in trouble" : "in use"}.{" "}
          <a href="#/pools">Show pools</a>
        </p>
      )}
    </>
  );
}

function NoQuotas() {
  return (
    <Empty title="No quotas yet" command="fermata quota set crm --max 5 --rate 100/1m">
      A quota holds one vendor's limits for all your jobs and clients.{" "}
      {useIsAdmin() ? "Select New quota, or run:" : "Ask an administrator to run:"}
    </Empty>
  );
}

function QuotaTable({ prefix, pools }: { prefix: string; pools?: Topics["pools"] }) {
  const { page, pager } = usePages<StoredQuota>("quotas", {}, cursorBefore(prefix));
  const quotas = page.data?.items.filter(({ name }) => name.startsWith(prefix)) ?? [];
  const hasOnlyPools = page.data?.items.length === 0 && pools?.rows.some((pool) => !pool.quota);
  useLayoutEffect(() => {
    if (hasOnlyPools) redirectHome("pools");
  }, [hasOnlyPools, route.use()]);
  const parents = quotas.flatMap((quota) => quota.parents ?? []);
  const byName = useQuotas(parents, page.data?.items);
  const trouble = (quota: StoredQuota) => Number(isTrouble(quota.usage.status ?? "ok"));
  const rows = quotas
    .toSorted((a, b) => trouble(b) - trouble(a))
    .map((quota) => {
      const pool = pools?.rows.find(({ id }) => id === quota.pool);
      // The usage does not reveal an override that leaves a token bucket's burst as it is.
      const overridden = pools?.rows.some((row) => row.quota === quota.name && row.override);
      return { quota, pool, overridden, byName, scarcest: scarcestRate(quota, pool) };
    });
  const empty =
    prefix || pager.previous ? (
      <Empty title="No quotas match">
        The search is for the start of a name, and is case-sensitive.
      </Empty>
    ) : (
      <NoQuotas />
    );
  return (
    <>
      {pools && (page.data ?? page.error) && !prefix && (
        <Elsewhere pools={pools.rows} shown={quotas} />
      )}
      <div class="card quotas">
        <LoadState {...page} />
        {page.data && (
          <Table columns={COLUMNS} rows={rows} rowKey={(row) => row.quota.name} empty={empty} />
        )}
        <Pager {...pager} next={page.data?.after?.startsWith(prefix) ? pager.next : undefined} />
      </div>
    </>
  );
}

export function QuotasView() {
  const admin = useIsAdmin();
  const { view, name = "" } = route.use().query;
  const { pools } = useStream(["pools"], { sort: "status", limit: POOLS_MAX });
  if (admin && view === "new") return <NewQuota />;
  return (
    <>
      <PageHeader title="Quotas">
        <Filter name="name" label="Quota starts with" />
        {admin && (
          <a class="button primary" href="#/quotas?view=new">
            New quota
          </a>
        )}
      </PageHeader>
      <FailuresNotice count={pools?.recent_failures} />
      <QuotaTable key={name} prefix={name} pools={pools} />
    </>
  );
}
