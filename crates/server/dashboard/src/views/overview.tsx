import type { Pool } from "../api/stream-types";
import type { StoredQuota } from "../api/types";
import { Card, LoadState, PageHeader } from "../components/layout";
import { POOL_ACTIONS, POOL_COLUMNS, type PoolRow, withBlockers } from "../components/pool-columns";
import { FailuresNotice, NoPools } from "../components/pool-status";
import { urgency } from "../components/status";
import { byId, Table } from "../components/table";
import { Totals } from "../components/totals";
import { jobsMax, limitsOf, scarcestRate } from "../rates";
import { useQuotaList } from "../state/quota";
import { useIsAdmin, useReadsAll } from "../state/session";
import { useStream } from "../state/stream";

const STREAMED_MAX = 200;
/** Pools and quotas each have this many rows, so that neither can crowd out the other. */
const ROWS_PER_KIND_MAX = 25;

/** Shows a quota as a pool whose window is the scarcest rate. An idle quota has no `live` row. */
function rowOfQuota(quota: StoredQuota, live?: Pool): PoolRow {
  const { running, queued, flow, condition } = quota.usage;
  const scarcest = scarcestRate(quota);
  return {
    event: null,
    delayed: 0,
    waits_for: null,
    mismatches: [],
    starts_after_reset: 0,
    ...live,
    blocker: undefined,
    // The pool's override counts the first rate's unit, which may not be the one shown.
    override: null,
    limitOverrides: limitsOf(quota.usage, quota.name).flatMap(({ override }) => override ?? []),
    id: quota.pool,
    quota: quota.name,
    condition: condition ?? live?.condition ?? { state: "ok", severity: "ok" },
    running,
    queued,
    flow: flow ?? undefined,
    limits: { amount: jobsMax(quota) },
    unit: scarcest?.unit,
    period: scarcest?.rate.period ?? undefined,
    window: scarcest
      ? {
          used: scarcest.used,
          max: scarcest.limit,
          window_s: scarcest.override?.window_s ?? scarcest.rate.per_seconds ?? 0,
          style: scarcest.rate.style ?? "sliding",
          expires_at: scarcest.resets_at ?? null,
        }
      : null,
  };
}

const isNotable = ({ condition }: Pool) => Number(condition.state !== "ok");

/** By severity, then by backlog. A full window comes before one that has room. */
const byAttention = (a: Pool, b: Pool) =>
  urgency(b.condition) - urgency(a.condition) || b.queued - a.queued || isNotable(b) - isNotable(a);

/** One row per quota. The stream adds the active quotas that are beyond the first page. */
function quotaRows(quotas: StoredQuota[], streamed: PoolRow[]) {
  const rows = new Map<string, PoolRow>();
  for (const quota of quotas) {
    const live = streamed.find(({ id }) => id === quota.pool);
    rows.set(quota.name, rowOfQuota(quota, live));
  }
  for (const row of streamed) if (row.quota && !rows.has(row.quota)) rows.set(row.quota, row);
  return [...rows.values()].sort(byAttention);
}

/** The order is fixed, and the status needs the room of the optional columns. */
const COLUMNS = POOL_COLUMNS.filter(({ optional }) => !optional).map((column) => ({
  ...column,
  sort: undefined,
}));

export function OverviewView() {
  const admin = useIsAdmin();
  const readsAll = useReadsAll();
  const { pools, stats } = useStream(readsAll ? ["pools", "stats"] : ["pools"], {
    sort: "status",
    limit: STREAMED_MAX,
  });
  const quotas = useQuotaList();
  const streamed = withBlockers(pools?.rows ?? []).sort(byAttention);
  const ofPools = streamed.filter(({ quota }) => !quota);
  const ofQuotas = quotaRows(quotas.data?.items ?? [], streamed);
  const rows = [ofPools, ofQuotas].flatMap((kind) => kind.slice(0, ROWS_PER_KIND_MAX));
  const isPartial =
    rows.length < ofPools.length + ofQuotas.length || (pools?.total ?? 0) > streamed.length;
  const isLoaded = pools && (quotas.data ?? quotas.error);
  return (
    <>
      <PageHeader title="Overview" />
      {readsAll && <Totals pools={pools} stats={stats} />}
      <FailuresNotice count={pools?.recent_failures} />
      <div class="pools">
        <Card title={ofQuotas.length ? "Rate limit pools and quotas" : "Rate limit pools"}>
          <LoadState data={isLoaded} error={quotas.error} />
          {isLoaded && (
            <Table
              columns={[...COLUMNS, admin && POOL_ACTIONS]}
              rows={rows.sort(byAttention)}
              rowKey={byId}
              empty={<NoPools />}
            />
          )}
          {isPartial && (
            <footer>
              <p class="muted">
                These rows need the most attention. The rest are under <a href="#/pools">Pools</a>{" "}
                and <a href="#/quotas">Quotas</a>.
              </p>
            </footer>
          )}
        </Card>
      </div>
    </>
  );
}
