import { useState } from "preact/hooks";
import type { Case, EventDefinition, ScheduleStatus } from "../api/types";
import { list, number, words } from "../format";
import { parseList } from "../list";
import { needsScript } from "../workflow";
import { Field, Fields } from "./form";
import { Card } from "./layout";
import { type Column, Table } from "./table";
import { Badge, Countdown, JobLink, Time } from "./values";

/** The counts of runs that did not happen, or "" if there are none. */
export function describeNotRun({ missed, skipped, rejected }: ScheduleStatus) {
  const counts = Object.entries({ missed, skipped, rejected });
  return list(...counts.map(([kind, count]) => count > 0 && `${number(count)} ${kind}`));
}

/** The wall clock time of the next run, which is in the schedule's zone and not the browser's. */
export const describeNextRun = ({ schedule_status, time_zone }: EventDefinition) =>
  `${schedule_status?.next_runs[0]?.slice(0, 16).replace("T", " ")} ${time_zone ?? "UTC"}`;

export function NextRun({ status }: { status: ScheduleStatus }) {
  const [next] = status.next_runs;
  return next ? (
    <>
      In <Countdown at={next} />
    </>
  ) : (
    <>None</>
  );
}

const COLUMNS: Column<Case>[] = [
  { title: "Due", cell: ({ scheduled_at }) => <Time at={scheduled_at} /> },
  { title: "Result", cell: ({ kind }) => <Badge tone="warn">{words(kind)}</Badge> },
  { title: "Job", optional: true, cell: ({ job }) => job && <JobLink id={job} /> },
  { title: "Details", kind: "wide", cell: ({ message }) => message },
];

export function NotRun({ status }: { status: ScheduleStatus }) {
  if (!status.not_run.length) return null;
  return (
    <div class="short">
      <Card title="Runs that did not happen" aside="Up to 10, newest first">
        <Table rows={status.not_run} rowKey={(_, index) => index} columns={COLUMNS} />
      </Card>
    </div>
  );
}

const OF_CLUSTER_JOBS = "Of its jobs that the cluster submits";
const SPECS = {
  time_zone: { label: "Time zone", placeholder: "UTC" },
  notify: { label: "Notify", placeholder: "None", hint: "The event whose jobs report failures" },
  owner: { label: "Owner", placeholder: "None", hint: OF_CLUSTER_JOBS },
  tenant: { label: "Tenant", placeholder: "None", hint: OF_CLUSTER_JOBS },
};

export function ScheduleEditor({
  event,
  onChange,
}: {
  event: EventDefinition;
  onChange: (event: EventDefinition) => void;
}) {
  // Keeps the separator that was typed last, which the list lacks.
  const [text, setText] = useState(event.schedule?.join("; ") ?? "");
  function type(typed = "") {
    setText(typed);
    const expressions = parseList(typed, ";");
    onChange({ ...event, schedule: expressions.length ? expressions : null });
  }
  // The cluster keeps these fields when a request omits them.
  function nullIfCleared(next: EventDefinition) {
    const names = Object.keys(SPECS) as (keyof typeof SPECS)[];
    const cleared = names.filter((name) => event[name] && !next[name]);
    onChange({ ...next, ...Object.fromEntries(cleared.map((name) => [name, null])) });
  }
  return (
    <Card title="Schedule and notifications">
      <div class="body stack">
        {needsScript(event) ? (
          <p class="muted">
            A schedule needs a workflow with <code>run: cluster</code>.
          </p>
        ) : (
          <Field
            name="schedule"
            label="Schedule"
            placeholder="None"
            hint="Cron expressions such as 0 2 * * *, separated by semicolons"
            value={text}
            onChange={(typed) => type(typed?.toString())}
          />
        )}
        <Fields value={event} onChange={nullIfCleared} specs={SPECS} />
      </div>
    </Card>
  );
}
