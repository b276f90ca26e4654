import type { EventResult } from "../api/types";
import { usePoll } from "../state/poll";
import { Card, LoadState } from "./layout";
import { type Column, Table } from "./table";
import { Ago, JobDuration, JobLink, JobState, Time } from "./values";

export function LastResult({ result }: { result: EventResult }) {
  return (
    <>
      <JobState job={result} />
      <small>
        <Ago at={result.ended_at} />
      </small>
    </>
  );
}

const COLUMNS: Column<EventResult>[] = [
  { title: "Job", cell: ({ job }) => <JobLink id={job} /> },
  { title: "Result", cell: (result) => <JobState job={result} /> },
  { title: "Retries", kind: "numeric", cell: ({ retries = 0 }) => retries },
  { title: "Duration", kind: "numeric", cell: (result) => <JobDuration job={result} /> },
  { title: "Ended", kind: "numeric", cell: ({ ended_at }) => <Time at={ended_at} /> },
];

/** `path` is the event's. */
export function EventResults({ path }: { path: string }) {
  const state = usePoll<{ items: EventResult[] }>(`${path}/results`);
  return (
    <div class="short">
      <Card title="Last results" aside="Up to 20, newest first">
        <LoadState {...state} />
        {state.data && (
          <Table
            rows={state.data.items}
            rowKey={(_, index) => index}
            columns={COLUMNS}
            empty={<p class="body muted">Results appear when its jobs end.</p>}
          />
        )}
      </Card>
    </div>
  );
}
