import type { ComponentChildren } from "preact";
import { useLayoutEffect, useState } from "preact/hooks";
import type { Job } from "../api/types";
import { waitsForChildren } from "../children";
import { CancelSelectedDialog } from "../dialogs/bulk";
import { number } from "../format";
import { href } from "../state/route";
import { ownsJob } from "../state/session";
import { DialogButton } from "./dialog";
import { EventName } from "./event-name";
import { JobProgress } from "./job-progress";
import { byId, type Column, Table } from "./table";
import { Ago, Costs, JobDuration, JobLink, JobState, Link, TenantLink } from "./values";

export function describeWorker(job: Job) {
  const { take, server, executor, run } = job;
  if (waitsForChildren(job)) return server ? `None (ran on ${server})` : "None";
  if (run === "cluster") return "Cluster";
  if (take) return "Take or charge";
  return server ?? (executor === "caller" ? "Caller" : undefined);
}

const COLUMNS: Column<Job>[] = [
  {
    title: "State",
    cell: (job) => (
      <>
        <JobState job={job} />
        {job.progress && <JobProgress progress={job.progress} />}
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
  { title: "Event", cell: (job) => <EventName id={job.event} /> },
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
  { title: "Worker", cell: (job) => describeWorker(job) ?? "–" },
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

export const jobColumns = (...titles: string[]) =>
  COLUMNS.filter(({ title }) => titles.includes(title));

const mayCancel = (job: Job) => !job.ended_at && !job.cancel && ownsJob(job);

/** The IDs of the ticked jobs, and their setter. */
export const useSelection = () => useState<string[]>([]);
export type Selection = ReturnType<typeof useSelection>;

/** A table whose unfinished jobs can be selected and cancelled. */
export function JobTable({
  jobs,
  empty,
  hasOneEvent,
  actions,
  selection,
}: {
  jobs: Job[];
  empty?: ComponentChildren;
  hasOneEvent?: boolean;
  /** Buttons for the whole list. They get the IDs of the selected jobs. */
  actions?: (selected: string[]) => ComponentChildren;
  /** Keeps the ticks of a list that has several pages. */
  selection?: Selection;
}) {
  const ownSelection = useSelection();
  const [selected, setSelected] = selection ?? ownSelection;
  function tick(ids: string[], isTicked: boolean) {
    setSelected((old) => [...old.filter((id) => !ids.includes(id)), ...(isTicked ? ids : [])]);
  }
  const selectable = jobs.filter(mayCancel).map(({ id }) => id);
  // A job that leaves the page stays ticked, or "all except selected" would cancel it.
  const offPage = selected.filter((id) => !jobs.some((job) => job.id === id));
  const ending = jobs.filter((job) => selected.includes(job.id) && !mayCancel(job));
  useLayoutEffect(() => {
    if (ending.length)
      tick(
        ending.map(({ id }) => id),
        false,
      );
  });
  const name: Column<Job> = {
    title: "Job",
    cell: ({ id }) => (
      <div class="checkbox ticked">
        {selectable.includes(id) && (
          <input
            type="checkbox"
            aria-label={`Select ${id}`}
            checked={selected.includes(id)}
            onChange={({ currentTarget }) => tick([id], currentTarget.checked)}
          />
        )}
        <JobLink id={id} />
      </div>
    ),
  };
  const buttons = actions?.(selected);
  const columns = COLUMNS.filter(({ title }) => !hasOneEvent || title !== "Event");
  return (
    <>
      {(selectable.length > 0 || selected.length > 0 || buttons) && (
        <div class="actions toolbar">
          {selectable.length > 0 && (
            <label class="checkbox ticked">
              <input
                type="checkbox"
                checked={selectable.every((id) => selected.includes(id))}
                onChange={({ currentTarget }) => tick(selectable, currentTarget.checked)}
              />
              Select all on this page
            </label>
          )}
          {selected.length > 0 && (
            <DialogButton label={`Cancel ${number(selected.length)} selected`}>
              <CancelSelectedDialog ids={selected} onDone={() => tick(selected, false)} />
            </DialogButton>
          )}
          {buttons}
          {offPage.length > 0 && (
            <>
              <span class="muted">{number(offPage.length)} selected not on this page</span>
              <button onClick={() => setSelected([])}>Clear selection</button>
            </>
          )}
        </div>
      )}
      <Table rows={jobs} columns={[name, ...columns]} rowKey={byId} empty={empty} />
    </>
  );
}
