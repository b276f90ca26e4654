import type { EventResult } from "../api/types";
import { milliseconds, words } from "../format";
import { usePoll } from "../state/poll";
import { href } from "../state/route";
import { Card, LoadState } from "./layout";
import { type Column, Table } from "./table";
import { Ago, durationMs, formatTime, JobDuration, JobLink, JobState, Time } from "./values";

const jobHref = ({ job, expired }: EventResult) => (expired ? undefined : href("jobs", job));

/** Links to the job while it is kept. */
export function Ended({ result }: { result: EventResult }) {
  const ended = (
    <>
      Ended <Ago at={result.ended_at} />
    </>
  );
  return result.expired ? ended : <a href={jobHref(result)}>{ended}</a>;
}

export function LastResult({ result }: { result: EventResult }) {
  return (
    <>
      <JobState job={result} />
      <small>
        <Ended result={result} />
      </small>
    </>
  );
}

export const ResultJob = ({ result }: { result: EventResult }) =>
  result.expired ? <span class="muted">No longer kept</span> : <JobLink id={result.job} />;

function appearance({ code, reason }: EventResult) {
  if (code === 0) return { tone: "good", symbol: "✓", name: "Succeeded" };
  if (reason === "cancelled") return { tone: "neutral", symbol: "■", name: "Cancelled" };
  return { tone: "bad", symbol: "✕", name: words(reason ?? "failed") };
}

/** One bar for each result, as high as its duration. `results` has the oldest first. */
function Strip({ results }: { results: EventResult[] }) {
  const longest = Math.max(1, ...results.map((result) => durationMs(result) ?? 0));
  return (
    <ol class="strip" aria-label="Durations, oldest first">
      {results.map((result, index) => {
        const ms = durationMs(result);
        const { tone, symbol, name } = appearance(result);
        const length = ms == null ? "–" : milliseconds(ms);
        return (
          <li key={index} class={tone}>
            <a href={jobHref(result)} title={`${name}, ${formatTime(result.ended_at)}`}>
              <i style={{ "--share": (ms ?? 0) / longest }} />
              <span role="img" aria-label={name}>
                {symbol}
              </span>
              <small>{length}</small>
            </a>
          </li>
        );
      })}
    </ol>
  );
}

const COLUMNS: Column<EventResult>[] = [
  { title: "Job", cell: (result) => <ResultJob result={result} /> },
  { title: "Result", cell: (result) => <JobState job={result} /> },
  { title: "Retries", kind: "numeric", cell: ({ retries = 0 }) => retries },
  { title: "Duration", kind: "numeric", cell: (result) => <JobDuration job={result} /> },
  { title: "Ended", kind: "numeric", cell: ({ ended_at }) => <Time at={ended_at} /> },
];

/** `path` is the event's. */
export function EventResults({ path }: { path: string }) {
  const state = usePoll<{ items: EventResult[] }>(`${path}/results`);
  const items = state.data?.items;
  return (
    <div class="short">
      <Card title="Last results" aside="Up to 20">
        <LoadState {...state} />
        {items?.[0] && <Strip results={items.toReversed()} />}
        {items && (
          <Table
            rows={items}
            rowKey={(_, index) => index}
            columns={COLUMNS}
            empty={<p class="body muted">Results appear when its jobs end.</p>}
          />
        )}
      </Card>
    </div>
  );
}
