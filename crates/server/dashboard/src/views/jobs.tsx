import type { Job } from "../api/types";
import { Filter } from "../components/filter";
import { Empty, PageHeader } from "../components/layout";
import { byId, type Column, PagedTable } from "../components/table";
import { Ago, JobState, Link } from "../components/values";
import { words } from "../format";
import { href, route, setQuery } from "../state/route";

const STATES = ["delayed", "queued", "starting", "active", "complete", "aborted"];

const COLUMNS: Column<Job>[] = [
  { title: "Job", cell: (job) => <Link to="jobs" id={job.id} /> },
  { title: "State", cell: (job) => <JobState job={job} /> },
  { title: "Event", cell: (job) => <Link to="events" id={job.event} /> },
  { title: "Pool", cell: (job) => <Link to="pools" id={job.pool} /> },
  { title: "Server", cell: (job) => job.server ?? (job.executor === "caller" ? "Caller" : "–") },
  { title: "Attempts", kind: "numeric", cell: (job) => job.attempt },
  { title: "Launched", kind: "numeric", cell: (job) => <Ago at={job.launched_at} /> },
];

function openJob(event: Event) {
  event.preventDefault();
  const id = new FormData(event.target as HTMLFormElement).get("id") as string;
  location.hash = href("jobs", id.trim());
}

export function JobsView() {
  const { state, event, pool, server } = route.use().query;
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
      <PageHeader title="Jobs" subtitle="In launch order, oldest first">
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
        </div>
        <PagedTable
          key={JSON.stringify(query)}
          path="jobs"
          query={query}
          columns={COLUMNS}
          rowKey={byId}
          empty={empty}
        />
      </div>
    </>
  );
}
