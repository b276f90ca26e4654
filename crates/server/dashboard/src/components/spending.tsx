import type { LimitUsage, Spending } from "../api/types";
import { dateFormat } from "../calendar";
import { number, unitName } from "../format";
import { amountOf } from "../rates";
import { usePoll } from "../state/poll";
import { loadSpending, monthBefore, SPENDING_INTERVAL_MS, spendingUnit } from "../state/spending";
import { Card, LoadState } from "./layout";
import { QuotaLink } from "./quota-links";
import { type Column, Table } from "./table";
import { UsageGaps } from "./usage-gaps";
import { Ratio, ShareBar } from "./values";

/** A row is a quota's name, or null for the total. */
type Row = string | null;

const countsOf = (month: Spending, row: Row) =>
  row == null ? month.total : month.quotas.find(({ quota }) => quota === row);

function monthColumn(title: string, month: Spending, unit?: string): Column<Row> {
  const total = amountOf(month.total, unit);
  return {
    title,
    cell(row) {
      const value = amountOf(countsOf(month, row), unit);
      if (row == null || !total) return <Ratio value={value} unit={unit} />;
      return <ShareBar label={`Share of ${row}`} value={value} total={total} unit={unit} />;
    },
  };
}

/** Which quotas of a family spent how much, for all tenants or for one. */
export function SpendingByQuota({
  quota,
  tenant,
  limits,
}: {
  quota: string;
  tenant?: string;
  limits?: LimitUsage[];
}) {
  async function load() {
    const current = await loadSpending(quota, { tenant });
    return [current, await loadSpending(quota, { tenant, month: monthBefore(current) })] as const;
  }
  const state = usePoll(quota, load, SPENDING_INTERVAL_MS);
  // The key may not read the ledger.
  if (state.error?.status === 403) return null;
  if (!state.data) return <LoadState {...state} />;
  const [current, last] = state.data;
  const unit = spendingUnit(limits, current, last);
  // A parent usually has no work of its own, and a tenant uses few of its children.
  const listed = [...current.quotas, ...last.quotas].filter(
    (row) => (!tenant && row.quota !== quota) || row.starts || row.denials || amountOf(row, unit),
  );
  const names = [...new Set(listed.map((row) => row.quota))];
  const began = dateFormat(current.time_zone ?? "UTC", { month: "short", day: "numeric" }).format(
    new Date(current.since),
  );
  function name(row: Row) {
    if (row == null) return <b>Total</b>;
    return row === quota ? `${quota} itself` : <QuotaLink quota={row} tenant={tenant} />;
  }
  return (
    <Card title="Spending by quota" aside={`In ${unitName(unit)}. This month began on ${began}`}>
      <LoadState {...state} />
      <UsageGaps
        history={{
          incomplete: [...new Set(state.data.flatMap((month) => month.incomplete ?? []))],
        }}
      />
      <div class="halves">
        <Table<Row>
          rows={names.some((row) => row !== quota) ? [...names, null] : [null]}
          rowKey={(_, index) => index}
          columns={[
            { title: "Quota", cell: name },
            monthColumn("This month", current, unit),
            monthColumn("Last month", last, unit),
            Boolean(current.total.denials) && {
              title: "Denials this month",
              kind: "numeric",
              cell: (row) => number(countsOf(current, row)?.denials ?? 0),
            },
          ]}
        />
      </div>
    </Card>
  );
}
