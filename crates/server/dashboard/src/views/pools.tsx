import { Filter } from "../components/filter";
import { Empty, LoadState, PageHeader } from "../components/layout";
import { POOL_ACTIONS, POOL_COLUMNS, withBlockers } from "../components/pool-columns";
import { FailuresNotice, NoPools } from "../components/pool-status";
import { byId, PAGE_SIZE, Pager, Table } from "../components/table";
import { Totals } from "../components/totals";
import { number } from "../format";
import { route, setQuery } from "../state/route";
import { useIsAdmin, useReadsAll } from "../state/session";
import { useStream } from "../state/stream";

const SEARCH_BYTES_MAX = 256;

export function PoolsView() {
  const admin = useIsAdmin();
  const readsAll = useReadsAll();
  const { query } = route.use();
  // The URL can hold anything, and EventSource cannot report a rejected query.
  const sort = POOL_COLUMNS.find(({ sort }) => sort && sort === query.sort)?.sort ?? "status";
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
    <NoPools />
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
              columns={[...POOL_COLUMNS, admin && POOL_ACTIONS]}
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
