import { get, type Query, resource, withQuery } from "../api/http";
import type { Topics } from "../api/stream-types";
import type { Period, UsageHistory } from "../api/types";
import { periodStart } from "../calendar";
import { hasHistory, keyOfPool } from "../ids";
import { clockSteps, inSeconds, serverNow } from "../state/clock";
import { usePoll } from "../state/poll";
import { route } from "../state/route";
import { loadSpending, monthBefore } from "../state/spending";
import { Empty, LoadState } from "./layout";
import { LiveCharts } from "./live-charts";
import { UsageGaps } from "./usage-gaps";
import { UsageReport } from "./usage-report";

const HOUR_MS = 3_600_000;
const LOCAL_DAYS = { step: "day", local_days: "true" };

interface Subject {
  id: string;
  isQuota?: boolean;
  /** The day on which its months begin. */
  startsOn?: number | null;
}

interface Range {
  id: string;
  title: string;
  query?: (subject: Subject) => Query | Promise<Query>;
  intervalMs?: number;
}

const usage = (id: string, query: Query) =>
  get<UsageHistory>(withQuery(resource("usage", id), query));

/** Tells when periods begin: with the server's days for a quota, and else in the browser's zone. */
async function calendar({ id, isQuota, startsOn }: Subject) {
  const days = isQuota ? await usage(id, { ...LOCAL_DAYS, since: inSeconds(-86400) }) : undefined;
  const zone = days && (days.time_zone ?? "UTC");
  return (period: Period, ms: number) => periodStart(period, ms, zone, startsOn).toISOString();
}

const last = (hours: number) => () => ({ since: inSeconds(-3600 * hours), step: "minute" });
const longStep = ({ isQuota }: Subject) => (isQuota ? LOCAL_DAYS : { step: "hour" });

/** A quota's range begins at midnight, because only its whole days have every tenant. */
async function last30Days(subject: Subject) {
  const start = subject.isQuota && (await calendar(subject));
  const since = start ? start("day", serverNow() - 30 * 24 * HOUR_MS) : inSeconds(-30 * 86400);
  return { since, ...longStep(subject) };
}

async function yesterday(subject: Subject) {
  const start = await calendar(subject);
  const until = start("day", serverNow());
  return { since: start("day", Date.parse(until) - 12 * HOUR_MS), until, step: "hour" };
}

async function thisMonth(subject: Subject) {
  const start = await calendar(subject);
  return { since: start("month", serverNow()), ...longStep(subject) };
}

async function lastMonth({ id }: Subject) {
  return { month: monthBefore(await loadSpending(keyOfPool(id)!)), ...LOCAL_DAYS };
}

const RANGES: Range[] = [
  { id: "live", title: "Live" },
  { id: "1h", title: "1 hour", query: last(1), intervalMs: 5000 },
  { id: "24h", title: "24 hours", query: last(24), intervalMs: 30_000 },
  { id: "yesterday", title: "Yesterday", query: yesterday, intervalMs: 300_000 },
  { id: "month", title: "This month", query: thisMonth, intervalMs: 60_000 },
  { id: "last-month", title: "Last month", query: lastMonth, intervalMs: 300_000 },
  { id: "30d", title: "30 days", query: last30Days, intervalMs: 60_000 },
];

function Recorded({ id, isQuota, startsOn, range }: Subject & { range: Range }) {
  async function load() {
    const query = await range.query?.({ id, isQuota, startsOn });
    return { ...(await usage(id, { ...query, by: "tenant" })), month: query?.month?.toString() };
  }
  const key = `${id} ${range.id} ${isQuota} ${startsOn} ${clockSteps.use()}`;
  const state = usePoll(key, load, range.intervalMs);
  if (state.error?.status === 404 || state.data?.points.length === 0) {
    return (
      <>
        {state.data && <UsageGaps history={state.data} />}
        <div class="card">
          <Empty title="No history">Nothing was recorded in this range.</Empty>
        </div>
      </>
    );
  }
  return (
    <>
      <LoadState {...state} />
      {isQuota && state.data?.time_zone && state.data.step !== "minute" && (
        <small>
          Days and months begin in {state.data.time_zone}.
          {startsOn && ` Months begin on day ${startsOn}.`}
        </small>
      )}
      {state.data && <UsageGaps history={state.data} />}
      {state.data && <UsageReport history={state.data} />}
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
  // Only a quota has billing months.
  const ranges = RANGES.filter((range) => props.isQuota || range.query !== lastMonth);
  const find = (name?: string) => ranges.find((range) => range.id === name);
  const current = find(query.range) ?? find(initial)!;
  return (
    // The minimum height keeps the scroll position while another range loads.
    <div class="stack history">
      <div class="page-header">
        <h2>History</h2>
        <nav class="tabs" aria-label="Range">
          {ranges.map((range) => (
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
