// What ran, what failed, what is next and what waits. The windows themselves are under Pools.
import type { Pool, Topics } from "../api/stream-types";
import type { EventDefinition, StoredQuota } from "../api/types";
import { EVENT_COLUMNS, pauseOf, ResumeEvent } from "../components/event-columns";
import { type EventSummary, summarizeEvents } from "../components/event-summary";
import { FailedTile } from "../components/flow";
import { Card, Empty, LoadState, PageHeader, Tile } from "../components/layout";
import { POOL_ACTIONS, POOL_COLUMNS, type PoolRow, withBlockers } from "../components/pool-columns";
import { NextRun } from "../components/schedule";
import { urgency } from "../components/status";
import { byId, type Column, Table } from "../components/table";
import { JobTiles } from "../components/totals";
import { CreditReason, spentOf } from "../dialogs/credit";
import { number } from "../format";
import { jobsMax, limitsOf, scarcestRate } from "../rates";
import { usePoll } from "../state/poll";
import { useQuotaList } from "../state/quota";
import { href } from "../state/route";
import { useIsAdmin, useReadsAll } from "../state/session";
import { useStream } from "../state/stream";

const STREAMED_MAX = 200;
/** Events, pools and quotas each have this many rows, so that none can crowd out the others. */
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

/** Failures hold up nothing, and have their own tile. */
const holdsUpWork = ({ condition: { reasons = [] }, queued }: Pool) =>
  queued > 0 || reasons.some(({ code }) => code !== "failures");

/** By severity, then by backlog. */
const byAttention = (a: Pool, b: Pool) =>
  urgency(b.condition) - urgency(a.condition) || b.queued - a.queued;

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

const LIMIT_COLUMNS = POOL_COLUMNS.filter(
  ({ title }) => title !== "Window" && title !== "Drains in",
).map((column) => ({ ...column, sort: undefined }));

function Limits({ pools }: { pools?: Topics["pools"] }) {
  const admin = useIsAdmin();
  const quotas = useQuotaList();
  const streamed = withBlockers(pools?.rows ?? []).sort(byAttention);
  const kinds = [
    streamed.filter(({ quota }) => !quota),
    quotaRows(quotas.data?.items ?? [], streamed),
  ].map((rows) => rows.filter(holdsUpWork));
  const rows = kinds.flatMap((kind) => kind.slice(0, ROWS_PER_KIND_MAX));
  // Without the quotas, an empty table would not mean that nothing is held up.
  const isLoaded = pools && (quotas.data ?? (rows.length > 0 && quotas.error));
  const others = (
    <>
      <a href="#/pools">All pools</a>
      {Boolean(quotas.data?.items.length) && <a href="#/quotas">All quotas</a>}
    </>
  );
  return (
    <div class="pools">
      <Card title="Limits that hold up work" aside={others}>
        <LoadState data={isLoaded} error={quotas.error} />
        {isLoaded && (
          <Table
            columns={[...LIMIT_COLUMNS, admin && POOL_ACTIONS]}
            rows={rows.sort(byAttention)}
            rowKey={byId}
            empty={<p class="body muted">None. No job is queued, and no limit is reached.</p>}
          />
        )}
        {rows.length < kinds.flat().length && (
          <footer>
            <p class="muted">These rows need the most attention.</p>
          </footer>
        )}
      </Card>
    </div>
  );
}

const EVENT_ACTIONS: Column<EventDefinition> = {
  title: "Actions",
  kind: "buttons",
  optional: true,
  cell: (event) =>
    (pauseOf(event) ?? spentOf(event.condition)) && (
      <>
        <ResumeEvent event={event} />
        <CreditReason reason={spentOf(event.condition)} />
      </>
    ),
};

function Events({ worst, total }: EventSummary) {
  const admin = useIsAdmin();
  return (
    <div class="events">
      <Card title="Events" aside={<a href="#/events">All events</a>}>
        <Table columns={[...EVENT_COLUMNS, admin && EVENT_ACTIONS]} rows={worst} rowKey={byId} />
        {worst.length < total && (
          <footer>
            <p class="muted">These rows need the most attention, of {number(total)} events.</p>
          </footer>
        )}
      </Card>
    </div>
  );
}

function NextRunTile({ events }: { events?: EventSummary }) {
  const next = events?.next;
  const status = next?.schedule_status;
  return (
    <Tile label="Next run" value={status && <NextRun status={status} />}>
      {next ? (
        <a href={href("events", next.id)}>{next.title ?? next.id}</a>
      ) : (
        events && "Nothing is scheduled"
      )}
    </Tile>
  );
}

export function OverviewView() {
  const readsAll = useReadsAll();
  const { pools, stats } = useStream(readsAll ? ["pools", "stats"] : ["pools"], {
    sort: "status",
    limit: STREAMED_MAX,
  });
  const events = usePoll("events", () => summarizeEvents(ROWS_PER_KIND_MAX));
  const isUnused = events.data?.total === 0 && pools?.total === 0;
  return (
    <>
      <PageHeader title="Overview" />
      <div class="tiles">
        <FailedTile scope={{}} failures={pools && (pools.recent_failures ?? 0)} />
        {readsAll && <JobTiles {...stats} />}
        <NextRunTile events={events.data} />
      </div>
      <LoadState {...events} />
      {events.data?.worst[0] && <Events {...events.data} />}
      <Limits pools={pools} />
      {isUnused && (
        <Empty title="No events yet" command="fermata event set nightly --schedule '0 2 * * *'">
          Their results and next runs appear here. <a href="#/events">Create one</a>, or run:
        </Empty>
      )}
    </>
  );
}
