import { withQuery } from "../api/http";
import type { LimitOverride, QuotaRate, StoredQuota } from "../api/types";
import { CancelJobsDialog } from "../dialogs/bulk";
import { nameRate, words } from "../format";
import { rateKey } from "../ids";
import { amountOf } from "../rates";
import type { RecentUsage } from "../state/quota";
import { route, setQuery } from "../state/route";
import { useCanBackOff, useIsAdmin } from "../state/session";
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

function rateColumn(rate: QuotaRate, index: number): Column<TenantRow> {
  const title = words(nameRate(rate));
  return {
    title,
    kind: "wide",
    cell({ live, overrides }) {
      const usage = live?.rates[index];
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

function useColumns({ quota, recent }: Props): (Column<TenantRow> | false)[] {
  const admin = useIsAdmin();
  const canPause = useCanBackOff(quota.pool);
  const { max, queue, rates = [] } = quota.per_tenant ?? {};
  return [
    {
      title: "Tenant",
      cell: (row) => (
        <>
          <a class="id" href={withQuery("#/jobs", { quota: quota.name, tenant: row.tenant })}>
            {row.tenant}
          </a>
          {row.live?.backoff_until && (
            <div>
              <Badge tone="warn">
                Paused for <Countdown at={row.live?.backoff_until} />
              </Badge>
            </div>
          )}
        </>
      ),
    },
    recent ? shareColumn(recent) : false,
    ...rates.map(rateColumn),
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
              <CancelJobsDialog filter={{ quota: quota.name, tenant: row.tenant }} />
            </DialogButton>
          )}
          <QuotaControls
            quota={quota}
            tenant={row.tenant}
            paused={Boolean(row.live?.backoff_until)}
          />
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
          <small>To override or reset one tenant, add a rate for each tenant under Limits.</small>
        </footer>
      )}
    </Card>
  );
}
