import type { StoredQuota } from "../api/types";
import { AssignPlanDialog } from "../dialogs/assign-plan";
import { describePlan } from "../format";
import { planNames, tenantLimits } from "../rates";
import { useIsAdmin } from "../state/session";
import { DialogButton } from "./dialog";
import { Card } from "./layout";
import { Table } from "./table";

export function Plans({ quota }: { quota: StoredQuota }) {
  const names = planNames(quota);
  const assign = useIsAdmin() && (
    <DialogButton label="Assign tenant">
      <AssignPlanDialog quota={quota} plan={names[0]} />
    </DialogButton>
  );
  return (
    <Card title="Plans" aside={assign}>
      <Table
        rows={names}
        rowKey={(name) => name}
        columns={[
          { title: "Plan", cell: (name) => name },
          {
            title: "Limits of each tenant",
            kind: "wide",
            cell: (name) => <p class="sentence">{describePlan(tenantLimits(quota, name))}</p>,
          },
        ]}
      />
    </Card>
  );
}
