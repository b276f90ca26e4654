import type { UsageHistory } from "../api/types";
import { number } from "../format";
import { Card } from "./layout";
import { Table } from "./table";
import { Count, TenantLink } from "./values";

const TENANTS_MAX = 10;

/** The tenants that a quota's limits denied most often. */
export function Denials({ history }: { history: UsageHistory }) {
  const total = history.total.denials;
  if (!total) return null;
  const rows: { tenant?: string; denials: number }[] = (history.tenants ?? [])
    .flatMap(({ tenant, denials }) => (denials ? [{ tenant, denials }] : []))
    .sort((a, b) => b.denials - a.denials)
    .slice(0, TENANTS_MAX);
  const rest = rows.reduce((left, row) => left - row.denials, total);
  return (
    <Card title="Denials" aside={`${number(total)} in total`}>
      <Table
        rows={rest > 0 ? [...rows, { denials: rest }] : rows}
        rowKey={({ tenant }) => tenant ?? ""}
        columns={[
          {
            title: "Tenant",
            kind: "wide",
            cell: ({ tenant }) =>
              tenant ? (
                <TenantLink quota={history.quota} tenant={tenant} />
              ) : (
                <i class="muted">Other, or no tenant</i>
              ),
          },
          { title: "Denials", kind: "numeric", cell: ({ denials }) => <Count value={denials} /> },
        ]}
      />
      <footer>
        <small>Takes, permits and jobs that a limit denied. They were not charged.</small>
      </footer>
    </Card>
  );
}
