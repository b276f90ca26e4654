import type { ComponentChildren } from "preact";
import type { Reason, Spending, StoredQuota } from "../api/types";
import { CreditReason, spentOf } from "../dialogs/credit";
import { arrange, type Member } from "../family";
import { list, unitName } from "../format";
import { MONEY } from "../money";
import { amountOf, jobsMax, limitsOf, scarcestRate } from "../rates";
import { useIsAdmin } from "../state/session";
import { spendingUnit, useSpendingOf } from "../state/spending";
import { LimitMeter } from "./limit-meter";
import { QuotaLinks } from "./quota-links";
import { Sparkline } from "./sparkline";
import { Status, urgency } from "./status";
import { type Column, Table } from "./table";
import { Countdown, Link, Ratio, Share } from "./values";

/** `spending` is that of the family's top quota. */
type Row = Member & { spending?: Spending };

/** Also names the relatives that the indentation does not show. */
function Name({ quota, above, below }: Row) {
  const parents = quota.parents?.filter((name) => name !== above.at(-1)?.name) ?? [];
  const children =
    quota.usage.children?.filter((name) => !below.some((child) => child.name === name)) ?? [];
  return (
    <div class={above.length ? "child" : undefined} style={{ "--depth": above.length }}>
      <Link to="quotas" id={quota.name} />
      {limitsOf(quota.usage, quota.name).some(
        ({ override, scarcest }) => override && !scarcest,
      ) && <small>Has an override</small>}
      {parents.length > 0 && (
        <small>
          {above.length ? "Also part" : "Part"} of <QuotaLinks names={parents} />
        </small>
      )}
      {children.length > 0 && (
        <small>
          {below.length ? "Also parent" : "Parent"} of <QuotaLinks names={children} />
        </small>
      )}
    </div>
  );
}

function spent({ quota, above: [top], spending }: Row) {
  if (!spending) return null;
  const unit = spendingUnit((top ?? quota).usage.limits, spending);
  const total = amountOf(spending.total, unit);
  const value = amountOf(
    spending.quotas.find((row) => row.quota === quota.name),
    unit,
  );
  const note = list(
    unit !== MONEY && unitName(unit),
    top && quota.usage.children && "without its children",
  );
  return (
    <>
      {top ? (
        <Share value={value} total={total} unit={unit} />
      ) : (
        <Ratio value={total} unit={unit} />
      )}
      {note && <small>{note}</small>}
    </>
  );
}

/** Leaves out the reasons of the quotas above, whose rows have them. */
function RowStatus({
  quota: {
    name,
    usage: { condition },
  },
  above,
}: Row) {
  if (!condition) return null;
  const isAbove = ({ quota, tenant }: Reason) =>
    !tenant && above.some(({ name }) => name === quota);
  const first = condition.reasons?.[0];
  const reasons = condition.reasons?.filter((reason) => !isAbove(reason));
  return (
    <Status
      condition={{ ...condition, reasons }}
      scope={{ quota: name }}
      note={first && isAbove(first) ? `Because of ${first.quota}` : undefined}
    />
  );
}

const COLUMNS: Column<Row>[] = [
  { title: "Quota", cell: (row) => <Name {...row} /> },
  { title: "This month", optional: true, cell: spent },
  {
    title: "Scarcest rate",
    kind: "wide",
    cell({ quota }) {
      const limit = scarcestRate(quota);
      if (!limit) return <span class="muted">No shared rate</span>;
      return <LimitMeter limit={limit} condition={quota.usage.condition} brief />;
    },
  },
  {
    title: "Last hour",
    kind: "wide",
    cell: ({ quota }) => <Sparkline pool={quota.pool} unit={scarcestRate(quota)?.unit} />,
  },
  {
    title: "Running",
    kind: "numeric",
    cell: ({ quota }) => <Ratio value={quota.usage.running} max={jobsMax(quota)} />,
  },
  {
    title: "Queued",
    kind: "numeric",
    cell: ({ quota: { usage } }) => (
      <>
        <Ratio value={usage.queued} />
        {usage.flow?.drain === "not_draining" && <small>Not draining</small>}
        {usage.flow?.drains_at && (
          <small>
            Drains in <Countdown at={usage.flow.drains_at} />
          </small>
        )}
      </>
    ),
  },
  {
    title: "Status",
    kind: "wide",
    cell: (row) => <RowStatus {...row} />,
  },
];

const ACTIONS: Column<Row> = {
  title: "Actions",
  kind: "buttons",
  optional: true,
  cell({ quota: { name, usage } }) {
    const reason = spentOf(usage.condition);
    return reason?.quota === name && <CreditReason reason={reason} />;
  },
};

export function QuotaTree({ quotas, empty }: { quotas: StoredQuota[]; empty: ComponentChildren }) {
  const admin = useIsAdmin();
  const members = arrange(quotas, ({ usage }) => urgency(usage.condition));
  const tops = members.filter(({ quota, above }) => !above.length && quota.usage.children);
  const reports = useSpendingOf(tops.map(({ quota }) => quota.name));
  const rows = members.map((member) => {
    const top = member.above[0] ?? member.quota;
    return { ...member, spending: reports?.find(({ quota }) => quota === top.name) };
  });
  return (
    <Table
      columns={[...COLUMNS, admin && ACTIONS]}
      rows={rows}
      rowKey={({ quota }) => quota.name}
      empty={empty}
    />
  );
}
