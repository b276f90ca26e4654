import type { VNode } from "preact";
import { useState } from "preact/hooks";
import { withQuery } from "../api/http";
import type { Job } from "../api/types";
import { DialogButton } from "../components/dialog";
import { FailureGroups } from "../components/failures";
import {
  type JobFilter,
  JobFilters,
  UNFINISHED,
  useJobFilter,
  whyImpossible,
} from "../components/job-filters";
import { JobTable, type Selection, useSelection } from "../components/job-table";
import { JobTabs } from "../components/job-tabs";
import { Empty, LoadState, PageHeader } from "../components/layout";
import { OpenJob } from "../components/open-job";
import { PAGE_SIZE, Pager, usePages } from "../components/table";
import { CancelJobsDialog, RetryJobsDialog } from "../dialogs/bulk";
import { byPool } from "../ids";
import { canRerun } from "../rerun";
import { useProgress } from "../state/progress";
import { route } from "../state/route";
import { useCanRetry, useIsAdmin } from "../state/session";
import { Heartbeat, useStream } from "../state/stream";

interface ListProps {
  filter: JobFilter;
  empty: VNode;
  selection: Selection;
}

/** The filter for a bulk rerun, if that route has all the filters in use and so matches the list. */
function rerunFilter({ state, retried, dismissed, server, ...supported }: JobFilter) {
  const { result, reason } = supported;
  const hasFailures = result ? result !== "succeeded" : reason;
  const isSupported = !state && !server && retried !== "true" && dismissed !== "true";
  return hasFailures && isSupported ? supported : undefined;
}

/** Likewise for a bulk cancellation, which also needs a scope. */
function cancelFilter({
  result,
  reason,
  retried,
  dismissed,
  error_group,
  server,
  ...supported
}: JobFilter) {
  const { state = "", quota, pool, event, tenant } = supported;
  const isSupported = !(result ?? reason ?? retried ?? dismissed ?? error_group) && !server;
  const hasScope = quota || pool || event || tenant;
  return isSupported && hasScope && UNFINISHED.includes(state) ? supported : undefined;
}

function Listing({
  jobs,
  pager,
  filter,
  empty,
  selection,
}: ListProps & { jobs: Job[]; pager: Parameters<typeof Pager>[0] }) {
  const [admin, mayRerun] = [useIsAdmin(), useCanRetry()];
  const hasOtherPages = Boolean(pager.next ?? pager.previous);
  const rerun = mayRerun && (hasOtherPages || jobs.some(canRerun)) && rerunFilter(filter);
  const cancel = admin && (hasOtherPages || jobs.length > 0) && cancelFilter(filter);
  function actions(selected: string[]) {
    if (rerun) {
      return (
        <DialogButton label="Rerun all" primary>
          <RetryJobsDialog filter={rerun} />
        </DialogButton>
      );
    }
    return (
      cancel && (
        <DialogButton label={selected.length ? "Cancel all except selected" : "Cancel all"}>
          <CancelJobsDialog filter={cancel} except={selected} />
        </DialogButton>
      )
    );
  }
  const gap = <Empty title="No matches on this page">Try another page, or the other order.</Empty>;
  return (
    <>
      <JobTable
        jobs={jobs}
        selection={selection}
        actions={actions}
        empty={hasOtherPages ? gap : empty}
      />
      <Pager {...pager} />
    </>
  );
}

function NewestFirst(props: ListProps) {
  const [cursors, setCursors] = useState<number[]>([]);
  const before = cursors.at(-1);
  const { jobs } = useStream(["jobs"], { ...byPool(props.filter), before, limit: PAGE_SIZE });
  const items = useProgress(jobs?.items ?? [], byPool(props.filter));
  if (!jobs) return <LoadState />;
  const next = jobs.before;
  const pager = {
    label: `Page ${cursors.length + 1}`,
    previous: before ? () => setCursors(cursors.slice(0, -1)) : undefined,
    next: next ? () => setCursors([...new Set([...cursors, next])]) : undefined,
  };
  return <Listing {...props} jobs={items} pager={pager} />;
}

function OldestFirst(props: ListProps) {
  const { page, pager } = usePages<Job>("jobs", byPool(props.filter));
  return (
    <>
      <Heartbeat />
      <LoadState {...page} />
      {page.data && <Listing {...props} jobs={page.data.items} pager={pager} />}
    </>
  );
}

/** Change its `key` with the filter, which clears the ticks and returns to the first page. */
function List({ order, ...props }: Omit<ListProps, "selection"> & { order: string }) {
  const Ordered = order === "oldest" ? OldestFirst : NewestFirst;
  return <Ordered {...props} selection={useSelection()} />;
}

/** The groups are shown only if they can follow all the filters. */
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
  const impossible = whyImpossible(query);
  // Behind a large backlog, the jobs that run or start next are the old ones.
  const order =
    route.use().query.order ?? (state && UNFINISHED.includes(state) ? "oldest" : "newest");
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
        <OpenJob />
      </PageHeader>
      <JobTabs filter={query} />
      <div class="card">
        <JobFilters filter={query} order={order} />
      </div>
      {!impossible && <Groups {...query} />}
      <div class="card jobs">
        {impossible ? (
          <Empty title={impossible.title}>
            {impossible.advice}
            <Heartbeat />
          </Empty>
        ) : (
          <List key={JSON.stringify(query)} filter={query} order={order} empty={empty} />
        )}
      </div>
    </>
  );
}
