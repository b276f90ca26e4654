import type { StoredQuota } from "../api/types";
import { AssignPlanDialog } from "../dialogs/assign-plan";
import { CancelJobsDialog } from "../dialogs/bulk";
import { CreditReason, spentOf } from "../dialogs/credit";
import { nameRate, unitName, words } from "../format";
import { amountOf, isRate, limitsOf, planNames } from "../rates";
import { usePoll } from "../state/poll";
import type { RecentUsage } from "../state/quota";
import { useCanBackOff, useIsAdmin } from "../state/session";
import { loadSpending, SPENDING_INTERVAL_MS, spendingUnit } from "../state/spending";
import { ownReasons, type TenantRow } from "../state/tenants";
import { DialogButton } from "./dialog";
import { LimitMeter } from "./limit-meter";
import { QuotaControls } from "./quota-controls";
import { Status } from "./status";
import type { Column } from "./table";
import { Ratio, Share, TenantLink } from "./values";

/** The history lists only the largest tenants. The ledger has the whole days of all others. */
function RecentShare({ row, recent }: { row: TenantRow; recent: RecentUsage }) {
  const { rate, history } = recent;
  const { tenant, amount = history.incomplete ? undefined : 0 } = row;
  const key = amount == null && rate?.period ? `${tenant} ${recent.since}` : undefined;
  const load = () => loadSpending(history.quota!, { tenant, since: recent.since });
  const { data, error } = usePoll(key, load, SPENDING_INTERVAL_MS);
  const value = amount ?? (data && amountOf(data.total, rate?.unit));
  if (value == null)
    return <span class="muted">{key && !error ? "Loading…" : "Not among the largest"}</span>;
  return <Share value={value} total={amountOf(history.total, rate?.unit)} unit={rate?.unit} />;
}

function shareColumn(recent: RecentUsage): Column<TenantRow> {
  const title = `${words(unitName(recent.rate?.unit))} ${recent.span}`;
  return {
    title,
    kind: "numeric",
    cell: (row) => <RecentShare row={row} recent={recent} />,
  };
}

function monthColumn(quota: StoredQuota, rows: TenantRow[]): Column<TenantRow> {
  const unit = spendingUnit(
    rows[0]?.live?.limits ?? quota.usage.limits,
    ...rows.map(({ live }) => live?.spending),
  );
  return {
    title: `${words(unitName(unit))} this month`,
    kind: "numeric",
    optional: true,
    cell: ({ live }) =>
      live?.spending && <Ratio value={amountOf(live.spending.total, unit)} unit={unit} />,
  };
}

/** One column per unit and length that a listed tenant has. */
function rateColumns(quota: StoredQuota, rows: TenantRow[]) {
  const ratesOf = ({ tenant, live }: TenantRow) =>
    limitsOf(live, quota.name, tenant).filter(isRate);
  const distinct = new Map(rows.flatMap(ratesOf).map(({ name, rate }) => [name, rate]));
  return [...distinct].map(([name, rate]): Column<TenantRow> => ({
    title: words(nameRate(rate)),
    kind: "wide",
    cell(row) {
      const limit = ratesOf(row).find((limit) => limit.name === name);
      const condition = row.live?.condition;
      if (!limit) return row.live?.limits && <span class="muted">No limit</span>;
      return <LimitMeter limit={limit} condition={condition} bare />;
    },
  }));
}

/** A row has its own holds, or else its first reason. */
function ownCondition(row: TenantRow) {
  const own = ownReasons(row);
  const holds = own.filter(({ state }) => state === "paused" || state === "spent");
  const reasons = holds.length ? holds : own.slice(0, 1);
  return reasons[0] && { ...reasons[0], reasons };
}

export function useTenantColumns(
  quota: StoredQuota,
  rows: TenantRow[],
  recent?: RecentUsage,
): (Column<TenantRow> | false)[] {
  const admin = useIsAdmin();
  const canPause = useCanBackOff(quota.pool);
  const limit = ({ live, tenant }: TenantRow, kind: string) =>
    limitsOf(live, quota.name, tenant).find((limit) => limit.kind === kind)?.limit;
  const hasPlans = planNames(quota).length > 0;
  return [
    {
      title: "Tenant",
      cell: (row) => (
        <>
          <TenantLink quota={quota.name} tenant={row.tenant} />
          <Status condition={ownCondition(row)} scope={{ quota: quota.name, tenant: row.tenant }} />
        </>
      ),
    },
    hasPlans && { title: "Plan", cell: ({ live }) => live?.plan ?? "–" },
    rows.some(({ live }) => live?.starts_on) && {
      title: "Billing day",
      cell: ({ live }) => live?.starts_on ?? "–",
    },
    recent ? shareColumn(recent) : false,
    recent?.rate?.period !== "month" && monthColumn(quota, rows),
    ...rateColumns(quota, rows),
    {
      title: "Running",
      kind: "numeric",
      cell: (row) => (row.live ? <Ratio value={row.live.running} max={limit(row, "max")} /> : "–"),
    },
    {
      title: "Queued",
      kind: "numeric",
      cell: (row) => (row.live ? <Ratio value={row.live.queued} max={limit(row, "queue")} /> : "–"),
    },
    canPause && {
      title: "Actions",
      kind: "buttons",
      cell: (row) => (
        <>
          {admin && Boolean(row.live?.queued) && (
            <DialogButton label="Cancel jobs">
              <CancelJobsDialog filter={{ quota: quota.name, tenant: row.tenant }} />
            </DialogButton>
          )}
          {admin && hasPlans && (
            <DialogButton label="Plan">
              <AssignPlanDialog
                quota={quota}
                tenant={row.tenant}
                plan={planNames(quota).find((name) => name === row.live?.plan)}
              />
            </DialogButton>
          )}
          <CreditReason reason={spentOf(ownCondition(row))} />
          {row.live && <QuotaControls quota={quota} of={row.live} />}
        </>
      ),
    },
  ];
}
