import type { LimitOverride, StoredQuota } from "../api/types";
import type { RecentUsage } from "../state/quota";
import { route, setQuery } from "../state/route";
import { useIsAdmin } from "../state/session";
import { useTenants } from "../state/tenants";
import { Filter } from "./filter";
import { Card, LoadState } from "./layout";
import { Pager, Table } from "./table";
import { useTenantColumns } from "./tenant-columns";
import { TenantLink } from "./values";

interface Props {
  quota: StoredQuota;
  overrides: LimitOverride[];
  recent?: RecentUsage;
}

export function QuotaTenants({ quota, overrides, recent }: Props) {
  const admin = useIsAdmin();
  const { query } = route.use();
  const selection = { search: query.tenant?.trim() ?? "", page: parseInt(query.page ?? "") || 0 };
  const { state, rows, page, pages, partial } = useTenants(quota, selection, overrides, recent);
  const hasMore = partial || (!selection.search && recent?.history.incomplete);
  const columns = useTenantColumns(quota, rows, recent);
  const empty = selection.search ? (
    <>
      No tenant matches. Open <TenantLink quota={quota.name} tenant={selection.search} /> to see the
      limits that it would have.
    </>
  ) : (
    "No recent job or take has named a tenant."
  );
  return (
    <Card title="Tenants" aside={<Filter name="tenant" label="Search tenants" />}>
      <LoadState {...state} />
      {state.data && (
        <div class="tenants">
          <Table
            rows={rows}
            rowKey={(row) => row.tenant}
            columns={columns}
            empty={<p class="body muted">{empty}</p>}
          />
        </div>
      )}
      <Pager
        label={`Page ${page + 1} of ${pages}${hasMore ? ". Search to find further tenants." : ""}`}
        previous={page ? () => setQuery({ page: page - 1 }) : undefined}
        next={page + 1 < pages ? () => setQuery({ page: page + 1 }) : undefined}
      />
      {admin &&
        !quota.parents &&
        rows.length > 0 &&
        rows.every(({ live }) => live?.rates.length === 0) && (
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
