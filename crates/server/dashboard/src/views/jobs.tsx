import type { VNode } from "preact";
import { useState } from "preact/hooks";
import type { Query } from "../api/http";
import type { Job } from "../api/types";
import { Filter } from "../components/filter";
import { Empty, LoadState, PageHeader } from "../components/layout";
import { byId, type Column, PAGE_SIZE, PagedTable, Pager, Table } from "../components/table";
import { Ago, Costs, JobState, Link } from "../components/values";
import { words } from "../format";
import { href, route, setQuery } from "../state/route";
import { useStream } from "../state/stream";

const UNFINISHED = ["delayed", "queued", "starting", "active"];
const STATES = [...UNFINISHED, "complete", "aborted"];

function describeServer({ take, server, executor }: Job) {
  if (take) return "Take or charge";
  return server ?? (executor === "caller" ? "Caller" : "–");
}

const COLUMNS: Column<Job>[] = [
  { title: "Job", cell: (job) => <Link to="jobs" id={job.id} /> },
  { title: "State", cell: (job) => <JobState job={job} /> },
  { title: "Event", cell: (job) => <Link to="events" id={job.event} /> },
  { title: "Pool", cell: (job) => <Link to="pools" id={job.pool} /> },
  { title: "Quota", optional: true, cell: ({ quota }) => quota && <Link to="quotas" id={quota} /> },
  { title: "Tenant", optional: true, cell: (job) => job.tenant },
  { title: "Cost", optional: true, cell: ({ cost }) => cost && <Costs cost={cost} /> },
  { title: "Server", cell: describeServer },
  { title: "Attempts", kind: "numeric", cell: (job) => job.attempt },
  { title: "Throttles", kind: "numeric", optional: true, cell: (job) => job.throttles },
  { title: "Launched", kind: "numeric", cell: (job) => <Ago at={job.launched_at} /> },
];

interface ListProps {
  query: Query;
  empty: VNode;
}

function NewestFirst({ query, empty }: ListProps) {
  const [cursors, setCursors] = useState<number[]>([]);
  const before = cursors.at(-1);
  const { jobs } = useStream(["jobs"], { ...query, before, limit: PAGE_SIZE });
  if (!jobs) return <LoadState />;
  const next = jobs.before;
  const gap = (
    <Empty title="No matches on this page">Try another page, or list the oldest jobs first.</Empty>
  );
  return (
    <>
      <Table
        rows={jobs.items}
        columns={COLUMNS}
        rowKey={byId}
        empty={next || before ? gap : empty}
      />
      <Pager
        label={`Page ${cursors.length + 1}`}
        previous={before ? () => setCursors(cursors.slice(0, -1)) : undefined}
        next={next ? () => setCursors([...new Set([...cursors, next])]) : undefined}
      />
    </>
  );
}

function OldestFirst(props: ListProps) {
  // Only for the clock and the stale banner.
  useStream(["stats"]);
  return <PagedTable {...props} path="jobs" columns={COLUMNS} rowKey={byId} />;
}

function openJob(event: Event) {
  event.preventDefault();
  const id = new FormData(event.target as HTMLFormElement).get("id") as string;
  location.hash = href("jobs", id.trim());
}

export function JobsView() {
  const { event, pool, server, ...params } = route.use().query;
  const state = STATES.find((name) => name === params.state);
  // Behind a large backlog, the jobs that run or start next are the old ones.
  const order = params.order ?? (state && UNFINISHED.includes(state) ? "oldest" : "newest");
  const List = order === "oldest" ? OldestFirst : NewestFirst;
  const query = { state, event, pool, server };
  const empty = Object.values(query).some(Boolean) ? (
    <Empty title="No jobs match">
      Filters match whole IDs. Change them, or <a href="#/jobs">show all jobs</a>.
    </Empty>
  ) : (
    <Empty title="No jobs yet">
      <a href="#/events">Launch an event</a> to create one.
    </Empty>
  );
  return (
    <>
      <PageHeader title="Jobs">
        <form class="actions" onSubmit={openJob}>
          <input name="id" aria-label="Job ID" placeholder="Job ID" required />
          <button>Open</button>
        </form>
      </PageHeader>
      <div class="card">
        <div class="filters">
          <select
            aria-label="State"
            value={state ?? ""}
            onChange={({ currentTarget }) => setQuery({ state: currentTarget.value })}
          >
            <option value="">All states</option>
            {STATES.map((name) => (
              <option key={name} value={name}>
                {words(name)}
              </option>
            ))}
          </select>
          <Filter name="event" label="Event" />
          <Filter name="pool" label="Pool" />
          <Filter name="server" label="Server" />
          <select
            aria-label="Order"
            value={order}
            onChange={({ currentTarget }) => setQuery({ order: currentTarget.value })}
          >
            <option value="newest">Newest first</option>
            <option value="oldest">Oldest first</option>
          </select>
        </div>
        <List key={JSON.stringify(query)} query={query} empty={empty} />
      </div>
    </>
  );
}
