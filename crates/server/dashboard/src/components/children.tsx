// The children that a job has spawned.
import { useState } from "preact/hooks";
import type { ChildCounts, ChildFailures, Job } from "../api/types";
import { describeOutcomes, endedCount } from "../children";
import { number, plural, words } from "../format";
import { useNow } from "../state/clock";
import { href } from "../state/route";
import { Field, type Options } from "./form";
import { jobColumns } from "./job-table";
import { Card } from "./layout";
import { byId, type Column, PagedTable, Table } from "./table";
import { Countdown, JobLink, Time } from "./values";

export function ChildProgress({ counts }: { counts: ChildCounts }) {
  const width = (count: number) => ({ width: `${(100 * count) / counts.total}%` });
  return (
    <div class="child-progress">
      <b class="nowrap">
        {number(endedCount(counts))} of {number(counts.total)} ended
      </b>
      <div
        class="bar"
        role="progressbar"
        aria-label="Children that have ended"
        aria-valuenow={endedCount(counts)}
        aria-valuemax={counts.total}
      >
        {counts.succeeded > 0 && <div class="good" style={width(counts.succeeded)} />}
        {counts.failed > 0 && <div class="bad" style={width(counts.failed)} />}
      </div>
      <small>{describeOutcomes(counts)}</small>
    </div>
  );
}

function ExpectedEnd({ at }: { at: string }) {
  const isAhead = Date.parse(at) > useNow();
  return isAhead ? (
    <span>
      At this pace, they end in <Countdown at={at} />, at <Time at={at} />
    </span>
  ) : (
    <>At this pace, they end shortly</>
  );
}

const FAILURE_COLUMNS: Column<ChildFailures>[] = [
  {
    title: "Error",
    kind: "wide",
    cell: ({ error, example }) => (
      <a class="error-line" href={href("jobs", example)} title="Open the first such child">
        {error}
      </a>
    ),
  },
  { title: "Children", kind: "numeric", cell: ({ jobs }) => <b>{number(jobs)}</b> },
];

function Failures({ groups, failed }: { groups: ChildFailures[]; failed: number }) {
  const other = groups.reduce((left, { jobs }) => left - jobs, failed);
  return (
    <Card title="Failed children" aside={other > 0 && `${plural(other, "job")} had other errors`}>
      <Table rows={groups} rowKey={({ example }) => example} columns={FAILURE_COLUMNS} />
    </Card>
  );
}

const COLUMNS: Column<Job>[] = [
  {
    title: "Job",
    // A child that was not submitted, or whose job has expired, has no number and no page.
    cell: ({ id, launch_number, ended_at }) =>
      launch_number ? (
        <JobLink id={id} />
      ) : (
        <span class="muted" title={id}>
          {ended_at ? "No details" : "Not submitted yet"}
        </span>
      ),
  },
  ...jobColumns("State", "Error", "Event", "Tenant", "Attempts", "Duration", "Ended"),
];

const RESULTS: Options = [
  [undefined, "Any"],
  ...["succeeded", "failed", "cancelled", "rejected"].map((it): Options[0] => [it, words(it)]),
];

export function ChildSummary({ job, counts }: { job: Job; counts: ChildCounts }) {
  const { expected_end_at: end, ended_at, child_failures: groups } = job;
  return (
    <>
      <Card title="Progress of children" aside={end && !ended_at && <ExpectedEnd at={end} />}>
        <div class="body">
          <ChildProgress counts={counts} />
        </div>
      </Card>
      {groups && <Failures groups={groups} failed={counts.failed} />}
    </>
  );
}

/** Change its `key` with the parent. */
export function ChildList({ parent }: { parent: string }) {
  const [result, setResult] = useState<string>();
  const filter = (
    <Field
      name="result"
      label="Result"
      options={RESULTS}
      value={result}
      onChange={(it) => setResult(it as string | undefined)}
    />
  );
  return (
    <div class="children jobs short">
      <Card title="Children" aside={filter}>
        <PagedTable
          key={result}
          path="jobs"
          query={{ parent, result }}
          rowKey={byId}
          columns={COLUMNS}
          empty={<p class="body muted">{result ? "No child has this result." : "None"}</p>}
        />
      </Card>
    </div>
  );
}
