import { resource, withQuery } from "../api/http";
import type { Schemas, UsageCounts, UsageHistory } from "../api/types";
import { milliseconds, nameRateKey, number, percent, plural, unitName, words } from "../format";
import { Chart, type Series } from "./chart";
import { Card } from "./layout";
import { type Column, Table } from "./table";
import { TenantChart } from "./tenant-chart";
import { Denials } from "./usage-denials";
import { peakOf, peakSeries, seriesOf, useTimes } from "./usage-series";
import { Count, ShareBar, Time, Usage } from "./values";

/** `month` is set if the report was requested as a billing month. */
type Report = UsageHistory & { month?: string };

type Peak = Schemas["RatePeak"];

const describePeak = ({ rate }: Peak) => words(nameRateKey(rate));

/** It sends no `limit`, so that the file has every tenant. */
function Download({ history, by }: { history: Report; by?: string }) {
  const { pool, month, since, until, step } = history;
  const name = [history.quota ?? pool, month ?? since.slice(0, 10), by ?? step]
    .join("-")
    .replace(/[^\w.-]/g, "-");
  return (
    <a
      class="button small"
      href={withQuery(`v1/${resource("usage", pool)}`, {
        ...(month ? { month } : { since, until }),
        step,
        local_days: step === "day" ? "true" : undefined,
        by,
        format: "csv",
      })}
      download={`${name}.csv`}
    >
      Download CSV
    </a>
  );
}

function Peaks(history: Report) {
  const { total, points, since, until } = history;
  const reachedAt = ({ rate, used, limit }: Peak) =>
    points.find(
      (point) => peakOf(point, rate)?.used === used && peakOf(point, rate)?.limit === limit,
    )?.at;
  return (
    <Card
      title="Peak usage"
      aside={
        <>
          <span>
            <Time at={since} /> to <Time at={until} />
          </span>
          <Download history={history} />
        </>
      }
    >
      <Table
        rows={total.peaks}
        rowKey={(peak) => peak.rate}
        empty={<p class="body muted">No rate was used in this range.</p>}
        columns={[
          { title: "Rate", cell: describePeak },
          {
            title: "Peak",
            kind: "wide",
            cell: (peak) => (
              <Usage
                label={describePeak(peak)}
                value={peak.used}
                max={peak.limit}
                unit={peak.unit}
              />
            ),
          },
          {
            title: "Of the limit",
            kind: "numeric",
            cell: ({ used, limit }) => <b>{percent(used, limit)}</b>,
          },
          {
            title: history.step === "minute" ? "At" : `In the ${history.step} from`,
            kind: "numeric",
            cell: (peak) => <Time at={reachedAt(peak)} />,
          },
        ]}
      />
      {total.peaks.length > 0 && (
        <footer>
          <small>A peak includes estimated costs, also those that were settled lower later.</small>
        </footer>
      )}
    </Card>
  );
}

function Charts(history: UsageHistory) {
  const { points, total, step, step_s } = history;
  const times = useTimes(history);
  const series = seriesOf(points);
  const chart = (title: string, aside: string, ...lines: Series[]) => (
    <Card key={title} title={title} aside={aside}>
      <Chart
        label={`Chart of ${title.toLowerCase()}`}
        times={times}
        series={lines}
        step={step_s}
        timeZone={history.time_zone}
        height={170}
      />
    </Card>
  );
  const seconds = (ms: number) => Math.round(ms / 100) / 10;
  return (
    <div class="charts">
      {total.peaks.map((peak) =>
        chart(describePeak(peak), `Peak of each ${step}`, ...peakSeries(points, peak.rate)),
      )}
      {chart(
        `Starts per ${step}`,
        `${number(total.starts)} in total`,
        series("Starts", "good", "area", (point) => point.starts),
        series("Throttles", "warn", "line", (point) => point.throttles),
        series("Failures", "series-5", "line", (point) => point.failures),
        ...(total.denials
          ? [series("Denials", "info", "line", (point) => point.denials ?? 0)]
          : []),
      )}
      {chart(
        "Backlog",
        `Up to ${number(total.peak_queued)} queued`,
        series("Queued", "warn", "area", (point) => point.peak_queued),
        series("Running", "info", "area", (point) => point.peak_running),
      )}
      {chart(
        "Wait in seconds",
        `Up to ${milliseconds(total.wait_max_ms)}`,
        series("Longest", "warn", "line", (point) => seconds(point.wait_max_ms)),
        series("Mean", "info", "area", (point) => seconds(point.wait_mean_ms)),
      )}
    </div>
  );
}

const TENANTS_UNSCROLLED_MAX = 15;

type TenantRow = UsageCounts & { tenant?: string };

function Tenants(history: UsageHistory) {
  const { total, tenants, other } = history;
  if (!tenants?.length) return null;
  const rest = other && (other.starts || other.failures || other.throttles) ? [other] : [];
  const scrolls = tenants.length > TENANTS_UNSCROLLED_MAX;
  // The server sorts by this.
  const share = ({ starts, units }: TenantRow) =>
    Math.max(
      starts / (total.starts || 1),
      ...Object.entries(units).map(([unit, used]) => used / (total.units[unit] || 1)),
    );
  const units = Object.entries(total.units).map(([unit, sum]): Column<TenantRow> => ({
    title: words(unitName(unit)),
    cell: ({ units }) => (
      <ShareBar
        label={`Share of ${unitName(unit)}`}
        value={units[unit] ?? 0}
        total={sum}
        unit={unit}
      />
    ),
  }));
  return (
    <Card
      title="Usage by tenant"
      aside={
        <>
          {plural(tenants.length, "tenant")}
          {scrolls && ", scroll for more"}
          <Download history={history} by="tenant" />
        </>
      }
    >
      <div class={scrolls ? "short" : undefined}>
        <Table<TenantRow>
          rows={[...tenants, ...rest]}
          rowKey={({ tenant }) => tenant ?? ""}
          columns={[
            {
              title: "Tenant",
              cell: ({ tenant }) => tenant ?? <i class="muted">Other, or no tenant</i>,
            },
            { title: "Largest share", cell: (row) => <b>{percent(share(row), 1)}</b> },
            ...units,
            { title: "Starts", kind: "numeric", cell: ({ starts }) => <Count value={starts} /> },
            {
              title: "Failures",
              kind: "numeric",
              cell: ({ failures }) => <Count value={failures} />,
            },
            {
              title: "Throttles",
              kind: "numeric",
              cell: ({ throttles }) => <Count value={throttles} />,
            },
            { title: "Mean wait", kind: "numeric", cell: (row) => milliseconds(row.wait_mean_ms) },
          ]}
        />
      </div>
    </Card>
  );
}

/** Needs at least one point. */
export function UsageReport({ history }: { history: Report }) {
  return (
    <>
      {history.quota && (
        <TenantChart history={history} aside={<Download history={history} by="tenant" />} />
      )}
      <Denials history={history} />
      <Peaks {...history} />
      {!history.quota && <Tenants {...history} />}
      <Charts {...history} />
    </>
  );
}
