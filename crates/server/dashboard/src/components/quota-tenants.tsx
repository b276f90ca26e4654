import { withQuery } from "../api/http";
import type { Pool } from "../api/stream-types";
import type { LimitOverride, QuotaRate, StoredQuota } from "../api/types";
import { CancelJobsDialog } from "../dialogs/bulk";
import { nameRate, words } from "../format";
import { rateKey, tenantWindow } from "../ids";
import { amountOf, latest } from "../rates";
import type { RecentUsage } from "../state/quota";
import { route, setQuery } from "../state/route";
import { useCanSetLimits, useIsAdmin } from "../state/session";
import { type TenantRow, useTenants } from "../state/tenants";
import { DialogButton } from "./dialog";
import { Filter } from "./filter";
import { Card, LoadState } from "./layout";
import { OverrideText } from "./limit-override";
import { QuotaControls } from "./quota-controls";
import { type Column, Pager, Table } from "./table";
import { Badge, Bar, Countdown, Ratio, Share, Usage } from "./values";

interface Props {
  quota: StoredQuota;
  pool?: Pool | null;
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

function rateColumn(quota: string, rate: QuotaRate): Column<TenantRow> {
  const title = words(nameRate(rate));
  return {
    title,
    kind: "wide",
    cell({ tenant, live, overrides }) {
      const usage = live?.rates.find((it) => it.window === tenantWindow(quota, rate, tenant));
      const override = overrides.find((it) => it.rate && rateKey(it.rate) === rateKey(rate));
      const limit = usage?.limit ?? override?.value ?? rate.burst ?? rate.count;
      return (
        <>
          <Usage label={title} value={usage?.used ?? 0} max={limit} unit={rate.unit} />
          {override && (
            <small class="info toned">
              <OverrideText override={override} />
            </small>
          )}
        </>
      );
    },
  };
}

function useColumns({ quota, pool, recent }: Props): (Column<TenantRow> | false)[] {
  const admin = useIsAdmin();
  const canPause = useCanSetLimits();
  const { max, queue, rates = [] } = quota.per_tenant ?? {};
  // A tenant's rates also report the pause of the whole quota.
  const shared = [pool?.backoff_until, quota.usage.rates[0]?.backoff_until];
  const pausedUntil = ({ live }: TenantRow) =>
    latest((live?.rates ?? []).map((it) => it.backoff_until).filter((at) => !shared.includes(at)));
  return [
    {
      title: "Tenant",
      cell: (row) => (
        <>
          <a class="id" href={withQuery("#/jobs", { pool: quota.pool, tenant: row.tenant })}>
            {row.tenant}
          </a>
          {pausedUntil(row) && (
            <div>
              <Badge tone="warn">
                Paused for <Countdown at={pausedUntil(row)} />
              </Badge>
            </div>
          )}
        </>
      ),
    },
    recent ? shareColumn(recent) : false,
    ...rates.map((rate) => rateColumn(quota.name, rate)),
    {
      title: "Running",
      kind: "numeric",
      cell: ({ live }) => <Ratio value={live?.running ?? 0} max={max} />,
    },
    {
      title: "Queued",
      kind: "numeric",
      cell: ({ live }) => <Ratio value={live?.queued ?? 0} max={queue} />,
    },
    canPause && {
      title: "Actions",
      kind: "buttons",
      cell: (row) => (
        <>
          {admin && Boolean(row.live?.queued) && (
            <DialogButton label="Cancel jobs">
              <CancelJobsDialog
                quota={quota.name}
                filter={{ pool: quota.pool, tenant: row.tenant }}
              />
            </DialogButton>
          )}
          <QuotaControls quota={quota} tenant={row.tenant} paused={Boolean(pausedUntil(row))} />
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
  const columns = useColumns(props);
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
      {admin && rows.length > 0 && !quota.per_tenant?.rates?.length && (
        <footer>
          <small>
            To pause, override or reset one tenant, add a rate for each tenant under Limits.
          </small>
        </footer>
      )}
    </Card>
  );
}
