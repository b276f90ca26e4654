import type { Pool, Topics } from "../api/stream-types";
import type { Stats } from "../api/types";
import { DialogButton } from "../components/dialog";
import { Filter } from "../components/filter";
import { FlowLines, QueuedTile } from "../components/flow";
import { Empty, LoadState, PageHeader, Tile } from "../components/layout";
import { FailuresNotice, PoolStatus } from "../components/pool-status";
import { byId, type Column, PAGE_SIZE, Pager, Table } from "../components/table";
import { Countdown, Link, Ratio, Usage, WindowLink } from "../components/values";
import { OverrideDialog } from "../dialogs/override";
import { ResetDialog } from "../dialogs/reset";
import { noRate, number, per, plural, words } from "../format";
import { isBucket } from "../ids";
import { href, route, setQuery } from "../state/route";
import { useIsAdmin, useReadsAll } from "../state/session";
import { useStream } from "../state/stream";

const SEARCH_BYTES_MAX = 256;
const EVENTS_MAX = 3;

function Events({ id, quota, event, events = event ? [event] : [], more_events }: Pool) {
  if (!events.length) return <span class="muted">–</span>;
  const hidden = events.length - EVENTS_MAX;
  return (
    <>
      {events.slice(0, EVENTS_MAX).map((name) => (
        <div key={name}>
          <Link to="events" id={name} />
        </div>
      ))}
      {hidden > 0 && (
        <small>
          <a href={quota ? "#/events" : href("pools", id)}>
            and {more_events ? "others" : `${hidden} more`}
          </a>
        </small>
      )}
    </>
  );
}

/** `blocker` is the bucket that the pool waits for. Its rate is shown instead of the pool's own. */
type Row = Pool & { blocker?: Pool };

function withBlockers(rows: Pool[]): Row[] {
  return rows.map((pool) => {
    const id = pool.waits_for?.gate === "rate" && pool.waits_for.id;
    return { ...pool, blocker: rows.find((row) => row.id === id && row !== pool) };
  });
}

const COLUMNS: Column<Row>[] = [
  {
    title: "Pool or key",
    sort: "id",
    cell: ({ id, quota }) => (
      <>
        <WindowLink id={id} quota={quota} />
        {quota && <small>Quota</small>}
      </>
    ),
  },
  { title: "Event", sort: "event", cell: (pool) => <Events {...pool} /> },
  {
    title: "Usage",
    sort: "usage",
    cell(pool) {
      const {
        id,
        unit,
        window,
        limits: { rate },
      } = pool.blocker ?? pool;
      const max = window?.max ?? rate?.burst ?? rate?.count;
      return max == null ? (
        <span class="muted">{noRate(id)}</span>
      ) : (
        <Usage label="Usage" value={window?.used ?? 0} max={max} unit={unit} />
      );
    },
  },
  {
    title: "Window",
    sort: "window",
    cell(pool) {
      const { window, limits, period } = pool.blocker ?? pool;
      const rate = window ?? limits.rate;
      return rate ? (
        <span>
          {words(per(rate.window_s, period))}
          {!period && <small>{words(rate.style)}</small>}
        </span>
      ) : (
        "–"
      );
    },
  },
  {
    title: "Expires in",
    sort: "expires",
    kind: "numeric",
    cell: (pool) => <Countdown at={(pool.blocker ?? pool).window?.expires_at} />,
  },
  {
    title: "Running",
    sort: "running",
    kind: "numeric",
    cell: (pool) =>
      isBucket(pool.id) ? "–" : <Ratio value={pool.running} max={pool.limits.amount} />,
  },
  {
    title: "Queued",
    sort: "queued",
    kind: "numeric",
    cell: ({ queued, tenants }) => (
      <>
        <Ratio value={queued} />
        {tenants && <small>{plural(tenants, "tenant")}</small>}
      </>
    ),
  },
  {
    title: "Drains in",
    optional: true,
    cell: ({ flow }) => flow?.drain && <FlowLines flow={flow} />,
  },
  { title: "Status", sort: "status", kind: "wide", cell: (pool) => <PoolStatus pool={pool} /> },
];

const ACTIONS: Column<Pool> = {
  title: "Actions",
  kind: "buttons",
  cell: (pool) => (
    <>
      {pool.window && (
        <DialogButton label="Reset">
          <ResetDialog pool={pool} />
        </DialogButton>
      )}
      <DialogButton label="Override">
        <OverrideDialog id={pool.id} current={pool.override} />
      </DialogButton>
    </>
  ),
};

function Totals({ pools, stats }: { pools?: Topics["pools"]; stats?: Stats }) {
  return (
    <div class="tiles">
      <Tile label="Active pools" value={pools?.total}>
        {number(pools?.critical)} critical
      </Tile>
      <Tile label="Running" value={stats && stats.jobs.active + stats.jobs.starting}>
        {number(stats?.jobs.starting)} starting
      </Tile>
      <QueuedTile scope={{}} queued={stats?.jobs.queued}>
        {number(stats?.jobs.delayed)} delayed
      </QueuedTile>
      <Tile label="Started" value={stats?.started}>
        {number(stats?.rates.throttled)} throttled · {number(stats?.rates.skipped)} skipped
      </Tile>
    </div>
  );
}

export function PoolsView() {
  const admin = useIsAdmin();
  const readsAll = useReadsAll();
  const { query } = route.use();
  // The URL can hold anything, and EventSource cannot report a rejected query.
  const sort = COLUMNS.find(({ sort }) => sort && sort === query.sort)?.sort ?? "status";
  const order = query.order === "desc" ? "desc" : "asc";
  const page = /^\d{1,3}$/.test(query.page ?? "") ? Number(query.page) : 0;
  const typed = query.search?.trim() ?? "";
  const search = typed.slice(
    0,
    new TextEncoder().encodeInto(typed, new Uint8Array(SEARCH_BYTES_MAX)).read,
  );
  const offset = page * PAGE_SIZE;
  const { pools, stats } = useStream(readsAll ? ["pools", "stats"] : ["pools"], {
    search,
    sort,
    order,
    offset,
    limit: PAGE_SIZE,
  });
  function onSort(by: string) {
    const descending = by === sort ? order === "asc" : ["usage", "running", "queued"].includes(by);
    setQuery({ sort: by, order: descending ? "desc" : "asc", page: undefined });
  }
  const empty = pools?.total ? (
    <Empty title="No pools match">
      Change the search, or <a href="#/pools">show all pools</a>.
    </Empty>
  ) : (
    <Empty title="No active pools" command="fermata exec --key demo --rate 10/60 -- echo hello">
      A pool appears when a job uses it. <a href="#/events">Launch an event</a>, or run:
    </Empty>
  );
  return (
    <>
      <PageHeader title="Rate limit pools">
        <Filter name="search" label="Search pools and events" />
      </PageHeader>
      {readsAll && <Totals pools={pools} stats={stats} />}
      <FailuresNotice count={pools?.recent_failures} />
      {pools?.truncated && (
        <p class="notice warn">
          There are too many pools to search and sort them all. Use <code>fermata pool list</code>{" "}
          for the rest.
        </p>
      )}
      <div class="card pools">
        <LoadState data={pools} />
        {pools && (
          <>
            <Table
              columns={[...COLUMNS, admin && ACTIONS]}
              rows={withBlockers(pools.rows)}
              rowKey={byId}
              empty={empty}
              sorting={{ by: sort, descending: order === "desc", onSort }}
            />
            <Pager
              label={`Page ${page + 1} · ${number(pools.matched)} pools`}
              previous={page ? () => setQuery({ page: page - 1 }) : undefined}
              next={
                offset + PAGE_SIZE < pools.matched ? () => setQuery({ page: page + 1 }) : undefined
              }
            />
          </>
        )}
      </div>
    </>
  );
}
