import type { ComponentChildren } from "preact";
import { useState } from "preact/hooks";
import type { Job } from "../api/types";
import { waitsForChildren } from "../children";
import { CancelSelectedDialog } from "../dialogs/bulk";
import { number } from "../format";
import { href } from "../state/route";
import { ownsJob } from "../state/session";
import { DialogButton } from "./dialog";
import { EventName } from "./event-name";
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

/** A table whose unfinished jobs can be selected and cancelled. */
export function JobTable({
  jobs,
  empty,
  hasOneEvent,
  actions,
}: {
  jobs: Job[];
  empty?: ComponentChildren;
  hasOneEvent?: boolean;
  /** Buttons for the whole list. They get the IDs of the selected jobs. */
  actions?: (selected: string[]) => ComponentChildren;
}) {
  const [ticked, setTicked] = useState<string[]>([]);
  const selectable = jobs.filter(mayCancel).map(({ id }) => id);
  // A ticked job that has ended or left the page must not be cancelled unseen.
  const selected = selectable.filter((id) => ticked.includes(id));
  const name: Column<Job> = {
    title: "Job",
    cell: ({ id }) => (
      <div class="checkbox ticked">
        {selectable.includes(id) && (
          <input
            type="checkbox"
            aria-label={`Select ${id}`}
            checked={selected.includes(id)}
            onChange={({ currentTarget: { checked } }) =>
              setTicked(checked ? [...selected, id] : selected.filter((it) => it !== id))
            }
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
      {(selectable.length > 0 || buttons) && (
        <div class="actions toolbar">
          {selectable.length > 0 && (
            <label class="checkbox ticked">
              <input
                type="checkbox"
                checked={selected.length === selectable.length}
                onChange={({ currentTarget }) => setTicked(currentTarget.checked ? selectable : [])}
              />
              Select all on this page
            </label>
          )}
          {selected.length > 0 && (
            <DialogButton label={`Cancel ${number(selected.length)} selected`}>
              <CancelSelectedDialog ids={selected} />
            </DialogButton>
          )}
          {buttons}
        </div>
      )}
      <Table rows={jobs} columns={[name, ...columns]} rowKey={byId} empty={empty} />
    </>
  );
}
