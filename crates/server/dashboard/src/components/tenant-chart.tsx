import type { ComponentChildren } from "preact";
import type { UsageHistory } from "../api/types";
import { plural, unitName, words } from "../format";
import { amountOf } from "../rates";
import { Chart, type Series } from "./chart";
import { Card } from "./layout";
import { seriesOf, useTimes } from "./usage-series";
import { Share, TenantLink } from "./values";

// A step that is narrower than a pixel would not be drawn, so a day of minutes is merged.
const POINTS_MAX = 180;
const MERGED_POINTS = 15;

const sum = (amounts: number[]) => amounts.reduce((a, b) => a + b, 0);

/** The largest tenants over time, in the server's order and unit. */
export function TenantChart({
  history,
  aside,
}: {
  history: UsageHistory;
  aside: ComponentChildren;
}) {
  const { points, step, step_s, time_zone } = history;
  const size = points.length > POINTS_MAX ? MERGED_POINTS : 1;
  const times = useTimes(history, size);
  const merge = (amounts: number[]) =>
    times.slice(1).map((_, index) => sum(amounts.slice(index * size, (index + 1) * size)));
  const unit = history.ranked_by ?? undefined;
  const layers = (history.tenants ?? []).flatMap((counts, index) => {
    const { tenant, amounts } = counts;
    const tone = `series-${index + 1}` as Series["tone"];
    return amounts?.length ? [{ label: tenant, tone, amounts, value: amountOf(counts, unit) }] : [];
  });
  if (!layers.length) return null;
  const rest = points.map((point, index) =>
    Math.max(0, amountOf(point, unit) - sum(layers.map(({ amounts }) => amounts[index]!))),
  );
  // A month keeps its totals for longer than its points.
  const total = amountOf(history.total, unit);
  const others = total - sum(layers.map(({ value }) => value));
  if (others > 0)
    layers.push({ label: "Other, or no tenant", tone: "series-0", amounts: rest, value: others });
  return (
    <Card
      title="Usage by tenant"
      aside={
        <>
          <span>
            {words(unitName(unit))} by {size > 1 ? plural(size, step) : step}
          </span>
          {aside}
        </>
      }
    >
      <div class="by-tenant">
        <Chart
          label="Chart of usage by tenant"
          times={times}
          step={step_s}
          timeZone={time_zone}
          series={layers.map(({ label, tone, amounts }) =>
            seriesOf(merge(amounts), unit)(label, tone, "stack", (amount) => amount),
          )}
        />
        <ol class="body ranking">
          {layers.map(({ label, tone, value }) => (
            <li key={tone}>
              <i style={{ background: `var(--${tone})` }} />
              <span>
                {tone === "series-0" ? label : <TenantLink quota={history.quota} tenant={label} />}
              </span>{" "}
              <Share value={value} total={total} unit={unit} />
            </li>
          ))}
        </ol>
      </div>
    </Card>
  );
}
