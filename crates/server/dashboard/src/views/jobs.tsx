import type { VNode } from "preact";
import { useState } from "preact/hooks";
import { type Query, withQuery } from "../api/http";
import type { Job } from "../api/types";
import { DialogButton } from "../components/dialog";
import { FailureGroups } from "../components/failures";
import {
  isReversed,
  type JobFilter,
  JobFilters,
  UNFINISHED,
  useJobFilter,
} from "../components/job-filters";
import { JobTabs } from "../components/job-tabs";
import { Empty, LoadState, PageHeader } from "../components/layout";
import { byId, type Column, PAGE_SIZE, PagedTable, Pager, Table } from "../components/table";
import { Ago, Costs, JobDuration, JobLink, JobState, Link, TenantLink } from "../components/values";
import { CancelJobsDialog, RetryJobsDialog } from "../dialogs/bulk";
import { byPool } from "../ids";
import { href, route } from "../state/route";
import { useCanRetry, useIsAdmin } from "../state/session";
import { Heartbeat, useStream } from "../state/stream";

function describeServer({ take, server, executor, run }: Job) {
  if (run === "cluster") return "Cluster";
  if (take) return "Take or charge";
  return server ?? (executor === "caller" ? "Caller" : "–");
}

const COLUMNS: Column<Job>[] = [
  { title: "Job", cell: (job) => <JobLink id={job.id} /> },
  {
    title: "State",
    cell: (job) => (
      <>
        <JobState job={job} />
        {job.dismissed && <small>Dismissed</small>}
        {job.retry_of && (
          <small>
            <a href={href("jobs", job.retry_of)}>Original job</a>
          </small>
        )}
        {job.replaced_by && (
          <small>
            <a href={href("jobs", job.replaced_by)}>Replacement</a>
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
  {
    title: "Error",
    kind: "wide",
    optional: true,
    cell: ({ error }) =>
      error && (
        <span class="error-line clamped" title={error}>
          {error}
        </span>
      ),
  },
  { title: "Event", cell: (job) => <Link to="events" id={job.event} /> },
  {
    title: "Pool",
    optional: true,
    cell: ({ pool, quota }) => !quota && pool && <Link to="pools" id={pool} />,
  },
  { title: "Quota", optional: true, cell: ({ quota }) => quota && <Link to="quotas" id={quota} /> },
  {
    title: "Tenant",
    optional: true,
    cell: ({ quota, tenant }) => tenant && <TenantLink quota={quota} tenant={tenant} />,
  },
  {
    title: "Cost",
    optional: true,
    cell: ({ cost, quota }) => cost && <Costs cost={cost} quota={quota} />,
  },
  { title: "Server", cell: describeServer },
  { title: "Attempts", kind: "numeric", cell: (job) => job.attempt },
  { title: "Throttles", kind: "numeric", optional: true, cell: (job) => job.throttles },
  { title: "Duration", kind: "numeric", cell: (job) => <JobDuration job={job} /> },
  { title: "Submitted", kind: "numeric", cell: (job) => <Ago at={job.launched_at} /> },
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
function BulkAction({
  state,
  result,
  reason,
  retried,
  dismissed,
  error_group,
  server,
  ...shared
}: JobFilter) {
  const admin = useIsAdmin();
  if (!useCanRetry() || server || dismissed === "true") return null;
  if (!state && retried !== "true" && (result ? result !== "succeeded" : reason)) {
    return (
      <DialogButton label="Retry all" primary>
        <RetryJobsDialog filter={{ ...shared, result, reason, error_group }} />
      </DialogButton>
    );
  }
  const narrowed = shared.quota || shared.pool || shared.event || shared.tenant;
  if (!admin) return null;
  return narrowed &&
    state &&
    UNFINISHED.includes(state) &&
    !(result ?? reason ?? retried ?? error_group) ? (
    <DialogButton label="Cancel all">
      <CancelJobsDialog filter={{ ...shared, state }} />
    </DialogButton>
  ) : null;
}

/** Likewise, the groups are shown only if they can follow all the filters. */
function Groups({
  state,
  result,
  reason,
  retried,
  dismissed,
  error_group,
  server,
  ...scope
}: JobFilter) {
  const { query } = route.use();
  const resolved = retried === "true" || dismissed === "true";
  const narrower = state || reason || server;
  return (
    <>
      {error_group && (
        <p class="notice info">
          Only the jobs with one error are listed.{" "}
          <a href={withQuery("#/jobs", { ...query, error_group: undefined })}>Show all errors</a>
        </p>
      )}
      {result === "failed" && !resolved && !narrower && (
        <FailureGroups
          key={JSON.stringify(scope)}
          scope={() => scope}
          link={query}
          only={error_group}
        />
      )}
    </>
  );
}

export function JobsView() {
  const query = useJobFilter();
  const { state } = query;
  const reversed = isReversed(query);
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
      <a href="#/events">Choose an event</a> to submit one.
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
      <JobTabs filter={query} />
      <div class="card">
        <JobFilters filter={query} order={order} />
      </div>
      {!reversed && <Groups {...query} />}
      <div class="card jobs">
        {reversed ? (
          <Empty title="The range is empty">
            Set Until to a later time than Since.
            <Heartbeat />
          </Empty>
        ) : (
          <List key={JSON.stringify(query)} query={byPool(query)} empty={empty} />
        )}
      </div>
    </>
  );
}
