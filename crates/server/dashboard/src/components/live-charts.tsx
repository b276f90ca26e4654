import type { Topics } from "../api/stream-types";
import { per, unitName, words } from "../format";
import { MONEY } from "../money";
import { Chart, type Series } from "./chart";
import { Card } from "./layout";

export function LiveCharts({ live, blocker }: { live: Topics["pool"]; blocker?: Topics["pool"] }) {
  const { history, row } = blocker ?? live;
  const unit = row?.unit;
  const series: Series[] = [
    { label: "Limit", unit, values: history.max, tone: "neutral", shape: "limit" },
  ];
  // Starts cannot share an axis with dollars.
  if (unit !== MONEY)
    series.unshift({
      label: "Starts per second",
      values: history.starts,
      tone: "good",
      shape: "bars",
    });
  const rate = row?.window ?? row?.limits.rate;
  const counted = row?.unit ?? (rate?.style === "token_bucket" && "tokens");
  // One sample per second says nothing about a one-second window.
  if (rate?.window_s !== 1) {
    series.unshift({
      label: counted ? `${words(unitName(counted))} used` : "Used in window",
      unit,
      values: history.used,
      tone: "info",
      shape: "area",
    });
  }
  const name = row?.unit
    ? rate && `${words(unitName(row.unit))} ${per(rate.window_s, row.period)}`
    : blocker?.row?.id;
  return (
    <div class="columns">
      <Card
        title="Usage against the limit"
        aside={name ? `${name}, up to 5 minutes` : "Up to 5 minutes"}
      >
        <Chart label="Chart of usage against the limit" times={history.at_s} series={series} />
      </Card>
      <Card title="Backlog">
        <Chart
          label="Chart of queued and running jobs"
          times={live.history.at_s}
          series={[
            { label: "Queued", values: live.history.queued, tone: "warn", shape: "area" },
            { label: "Running", values: live.history.running, tone: "info", shape: "area" },
          ]}
        />
      </Card>
    </div>
  );
}
