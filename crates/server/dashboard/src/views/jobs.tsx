import type { VNode } from "preact";
import { useState } from "preact/hooks";
import type { Query } from "../api/http";
import type { Job } from "../api/types";
import { DialogButton } from "../components/dialog";
import { type JobFilter, JobFilters, UNFINISHED, useJobFilter } from "../components/job-filters";
import { Empty, LoadState, PageHeader } from "../components/layout";
import { byId, type Column, PAGE_SIZE, PagedTable, Pager, Table } from "../components/table";
import { Ago, Costs, JobState, Link } from "../components/values";
import { CancelJobsDialog, RetryJobsDialog } from "../dialogs/bulk";
import { href, route } from "../state/route";
import { session } from "../state/session";
import { Heartbeat, useStream } from "../state/stream";

function describeServer({ take, server, executor }: Job) {
  if (take) return "Take or charge";
  return server ?? (executor === "caller" ? "Caller" : "–");
}

const COLUMNS: Column<Job>[] = [
  { title: "Job", cell: (job) => <Link to="jobs" id={job.id} /> },
  {
    title: "State",
    cell: (job) => (
      <>
        <JobState job={job} />
        {job.retry_of && (
          <small>
            <a href={href("jobs", job.retry_of)}>Original job</a>
          </small>
        )}
        {job.retried_as && (
          <small>
            <a href={href("jobs", job.retried_as)}>Rerun</a>
          </small>
        )}
      </>
    ),
  },
  { title: "Event", cell: (job) => <Link to="events" id={job.event} /> },
  { title: "Pool", cell: (job) => <Link to="pools" id={job.pool} /> },
  { title: "Quota", optional: true, cell: ({ quota }) => quota && <Link to="quotas" id={quota} /> },
  { title: "Tenant", optional: true, cell: (job) => job.tenant },
  { title: "Cost", optional: true, cell: ({ cost }) => cost && <Costs cost={cost} /> },
  { title: "Server", cell: describeServer },
  { title: "Attempts", kind: "numeric", cell: (job) => job.attempt },
  { title: "Throttles", kind: "numeric", optional: true, cell: (job) => job.throttles },
  { title: "Launched", kind: "numeric", cell: (job) => <Ago at={job.launched_at} /> },
  {
    title: "Ended",
    kind: "numeric",
    optional: true,
    cell: ({ ended_at }) => ended_at && <Ago at={ended_at} />,
  },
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
  return (
    <>
      <Heartbeat />
      <PagedTable {...props} path="jobs" columns={COLUMNS} rowKey={byId} />
    </>
  );
}

function openJob(event: Event) {
  event.preventDefault();
  const id = new FormData(event.target as HTMLFormElement).get("id") as string;
  location.hash = href("jobs", id.trim());
}

/** Offers an action only if its route has all the filters in use, so that it matches the list. */
function BulkAction({ state, result, reason, retried, server, ...shared }: JobFilter) {
  const role = session.use()?.role;
  if (server || (role !== "admin" && role !== "submitter")) return null;
  if (!state && retried !== "true" && (result ? result !== "succeeded" : reason)) {
    return (
      <DialogButton label="Retry all" primary>
        <RetryJobsDialog filter={{ ...shared, result, reason }} />
      </DialogButton>
    );
  }
  const narrowed = shared.pool || shared.event || shared.tenant;
  if (role !== "admin") return null;
  return narrowed && state && UNFINISHED.includes(state) && !(result ?? reason ?? retried) ? (
    <DialogButton label="Cancel all">
      <CancelJobsDialog filter={{ ...shared, state }} />
    </DialogButton>
  ) : null;
}

export function JobsView() {
  const query = useJobFilter();
  const { state, since, until } = query;
  const reversed = since && until && since >= until;
  // Behind a large backlog, the jobs that run or start next are the old ones.
  const order =
    route.use().query.order ?? (state && UNFINISHED.includes(state) ? "oldest" : "newest");
  const List = order === "oldest" ? OldestFirst : NewestFirst;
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
        {!reversed && <BulkAction {...query} />}
      </PageHeader>
      <div class="card">
        <JobFilters filter={query} order={order} />
        {reversed ? (
          <Empty title="The range is empty">
            Set Until to a later time than Since.
            <Heartbeat />
          </Empty>
        ) : (
          <List key={JSON.stringify(query)} query={query} empty={empty} />
        )}
      </div>
    </>
  );
}
