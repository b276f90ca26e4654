import { withQuery } from "../api/http";
import type { LimitOverride, StoredQuota } from "../api/types";
import { AssignPlanDialog } from "../dialogs/assign-plan";
import { CancelJobsDialog } from "../dialogs/bulk";
import { nameRate, words } from "../format";
import { amountOf, isRate, limitsOf, planNames, tenantLimits } from "../rates";
import type { RecentUsage } from "../state/quota";
import { route, setQuery } from "../state/route";
import { useCanBackOff, useIsAdmin } from "../state/session";
import { type TenantRow, useTenants } from "../state/tenants";
import { DialogButton } from "./dialog";
import { Filter } from "./filter";
import { Card, LoadState } from "./layout";
import { LimitMeter } from "./limit-meter";
import { QuotaControls } from "./quota-controls";
import { Status } from "./status";
import { type Column, Pager, Table } from "./table";
import { Bar, Ratio, Share } from "./values";

interface Props {
  quota: StoredQuota;
  overrides: LimitOverride[];
  recent?: RecentUsage;
}

function shareColumn({ rate, span, history }: RecentUsage): Column<TenantRow> {
  const total = amountOf(history.total, rate?.unit);
  const title = `${words(rate?.unit ?? "starts")} ${span}`;
  return {
    title,
    kind: "wide",
    cell: ({ amount }) =>
      amount == null ? (
        "–"
      ) : (
        <div class="usage">
          <Share value={amount} total={total} />
          <Bar label={title} value={amount} max={total || 1} tone="neutral" />
        </div>
      ),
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
      if (!limit) return condition && <span class="muted">No limit</span>;
      return <LimitMeter limit={limit} condition={condition} bare />;
    },
  }));
}

/** What holds all tenants is at the top of the page, so a row has only its own first reason. */
function ownCondition({ tenant, live }: TenantRow) {
  const reason = live?.condition?.reasons?.find((reason) => reason.tenant === tenant);
  return reason && { ...reason, reasons: [reason] };
}

function useColumns({ quota, recent }: Props, rows: TenantRow[]): (Column<TenantRow> | false)[] {
  const admin = useIsAdmin();
  const canPause = useCanBackOff(quota.pool);
  const hasPlans = planNames(quota).length > 0;
  return [
    {
      title: "Tenant",
      cell: (row) => (
        <>
          <a class="id" href={withQuery("#/jobs", { quota: quota.name, tenant: row.tenant })}>
            {row.tenant}
          </a>
          <Status condition={ownCondition(row)} scope={{ quota: quota.name }} />
        </>
      ),
    },
    hasPlans && { title: "Plan", cell: ({ live }) => live?.plan ?? "–" },
    rows.some(({ live }) => live?.starts_on) && {
      title: "Billing day",
      cell: ({ live }) => live?.starts_on ?? "–",
    },
    recent ? shareColumn(recent) : false,
    ...rateColumns(quota, rows),
    {
      title: "Running",
      kind: "numeric",
      cell: ({ live }) => (
        <Ratio value={live?.running ?? 0} max={tenantLimits(quota, live?.plan).max} />
      ),
    },
    {
      title: "Queued",
      kind: "numeric",
      cell: ({ live }) => (
        <Ratio value={live?.queued ?? 0} max={tenantLimits(quota, live?.plan).queue} />
      ),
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
                plan={row.live?.plan}
                startsOn={row.live?.starts_on}
              />
            </DialogButton>
          )}
          {row.live && <QuotaControls quota={quota} of={row.live} />}
        </>
      ),
    },
  ];
}

export function QuotaTenants(props: Props) {
  const { quota, overrides, recent } = props;
  const admin = useIsAdmin();
  const { query } = route.use();
  const selection = { prefix: query.tenant ?? "", page: parseInt(query.page ?? "") || 0 };
  const { state, rows, page, pages, partial } = useTenants(
    quota.name,
    selection,
    overrides,
    recent,
  );
  const columns = useColumns(props, rows);
  const empty = selection.prefix
    ? "No active tenant matches."
    : "No recent job or take has named a tenant.";
  return (
    <Card title="Tenants" aside={<Filter name="tenant" label="Tenant starts with" />}>
      <LoadState {...state} />
      {state.data && (
        <Table
          rows={rows}
          rowKey={(row) => row.tenant}
          columns={columns}
          empty={<p class="body muted">{empty}</p>}
        />
      )}
      <Pager
        label={`Page ${page + 1} of ${pages}${partial ? ". Search to find further tenants." : ""}`}
        previous={page ? () => setQuery({ page: page - 1 }) : undefined}
        next={page + 1 < pages ? () => setQuery({ page: page + 1 }) : undefined}
      />
      {admin && rows[0]?.live?.condition && !rateColumns(quota, rows).length && (
        <footer>
          <small>
            To override or reset one tenant, add a rate for each tenant
            {quota.plans && " or to its plan"} under Limits.
          </small>
        </footer>
      )}
    </Card>
  );
}
