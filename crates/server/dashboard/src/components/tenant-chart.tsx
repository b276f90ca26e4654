import type { ComponentChildren } from "preact";
import { useState } from "preact/hooks";
import type { UsageHistory } from "../api/types";
import { words } from "../format";
import { amountOf } from "../rates";
import { Card } from "./layout";
import { Bar, Share } from "./values";

const BARS_MAX = 8;

/** The largest tenants of a range. The API has their sums, but no series over time. */
export function TenantChart(props: {
  history: UsageHistory;
  unit?: string;
  aside: ComponentChildren;
}) {
  const { tenants, total } = props.history;
  const [chosen, setChosen] = useState<string>();
  if (!tenants?.length) return null;
  const units = Object.keys(total.units);
  const unit = units.find((it) => it === (chosen ?? props.unit)) ?? units[0];
  const sum = amountOf(total, unit);
  const largest = tenants
    .map((counts) => ({ tenant: counts.tenant, amount: amountOf(counts, unit) }))
    .sort((a, b) => b.amount - a.amount)
    .slice(0, BARS_MAX);
  const rest = largest.reduce((left, { amount }) => left - amount, sum);
  const bars = rest > 0 ? [...largest, { tenant: "", amount: rest }] : largest;
  const longest = Math.max(1, ...bars.map(({ amount }) => amount));
  return (
    <Card
      title="Usage by tenant"
      aside={
        <>
          {units.length > 1 ? (
            <select
              class="small"
              aria-label="Unit"
              value={unit}
              onInput={(event) => setChosen(event.currentTarget.value)}
            >
              {units.map((it) => (
                <option key={it} value={it}>
                  {words(it)}
                </option>
              ))}
            </select>
          ) : (
            words(unit ?? "starts")
          )}
          {props.aside}
        </>
      }
    >
      <ol class="body ranking">
        {bars.map(({ tenant, amount }) => (
          <li key={tenant}>
            <span>{tenant || <i class="muted">Other, or no tenant</i>}</span>{" "}
            <Bar
              label={tenant || "Other"}
              value={amount}
              max={longest}
              tone={tenant ? "info" : "neutral"}
            />
            <Share value={amount} total={sum} />
          </li>
        ))}
      </ol>
    </Card>
  );
}
