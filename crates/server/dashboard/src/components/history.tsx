import { get, type Query, resource, withQuery } from "../api/http";
import type { Topics } from "../api/stream-types";
import type { UsageHistory } from "../api/types";
import { periodStart } from "../calendar";
import { hasHistory } from "../ids";
import { clockSteps, inSeconds, serverNow } from "../state/clock";
import { usePoll } from "../state/poll";
import { route } from "../state/route";
import { Empty, LoadState } from "./layout";
import { LiveCharts } from "./live-charts";
import { UsageReport } from "./usage-report";

const last = (hours: number, step: string) => () => ({ since: inSeconds(-3600 * hours), step });

function yesterday(timeZone?: string) {
  const until = periodStart("day", serverNow(), timeZone);
  const since = periodStart("day", until.getTime() - 1, timeZone);
  return { since: since.toISOString(), until: until.toISOString(), step: "hour" };
}

function thisMonth(timeZone?: string) {
  return { since: periodStart("month", serverNow(), timeZone).toISOString(), step: "hour" };
}

interface Range {
  id: string;
  title: string;
  query?: (timeZone?: string) => Query;
  intervalMs?: number;
}

interface Subject {
  id: string;
  /** Where days and months begin; in the browser's zone by default. */
  timeZone?: string;
  /** What tenants are ranked by. */
  unit?: string;
}

const RANGES: Range[] = [
  { id: "live", title: "Live" },
  { id: "1h", title: "1 hour", query: last(1, "minute"), intervalMs: 5000 },
  { id: "24h", title: "24 hours", query: last(24, "minute"), intervalMs: 30_000 },
  { id: "yesterday", title: "Yesterday", query: yesterday, intervalMs: 300_000 },
  { id: "month", title: "This month", query: thisMonth, intervalMs: 60_000 },
  { id: "30d", title: "30 days", query: last(30 * 24, "hour"), intervalMs: 60_000 },
];

function Recorded({ id, timeZone, unit, range }: Subject & { range: Range }) {
  const load = () =>
    get<UsageHistory>(
      withQuery(resource("usage", id), { ...range.query?.(timeZone), by: "tenant" }),
    );
  const state = usePoll(
    `${id} ${range.id} ${timeZone} ${clockSteps.use()}`,
    load,
    range.intervalMs,
  );
  if (state.error?.status === 404 || state.data?.points.length === 0) {
    return (
      <div class="card">
        <Empty title="No history">Nothing was recorded in this range.</Empty>
      </div>
    );
  }
  return (
    <>
      <LoadState {...state} />
      {state.data && <UsageReport history={state.data} unit={unit} />}
    </>
  );
}

/** A pool's charts, for the range in the page's URL. */
export function History(
  props: Subject & {
    live?: Topics["pool"];
    blocker?: Topics["pool"];
    initial: string;
  },
) {
  const { id, live, blocker, initial } = props;
  const { path, query } = route.use();
  const charts = live ? <LiveCharts live={live} blocker={blocker} /> : <LoadState />;
  if (!hasHistory(id)) return charts;
  const find = (name?: string) => RANGES.find((range) => range.id === name);
  const current = find(query.range) ?? find(initial)!;
  return (
    // The minimum height keeps the scroll position while another range loads.
    <div class="stack history">
      <div class="page-header">
        <div>
          <h2>History</h2>
          {props.timeZone && <small>Days and months begin in {props.timeZone}</small>}
        </div>
        <nav class="tabs" aria-label="Range">
          {RANGES.map((range) => (
            <a
              key={range.id}
              href={withQuery(`#/${path}`, { ...query, range: range.id })}
              aria-current={range === current ? "page" : undefined}
            >
              {range.title}
            </a>
          ))}
        </nav>
      </div>
      {current.query ? <Recorded {...props} range={current} /> : charts}
    </div>
  );
}
