import { useState } from "preact/hooks";
import { request } from "../api/http";
import type { StoredQuota, Warned } from "../api/types";
import { FormDialog } from "../components/dialog";
import { Fields, type Options } from "../components/form";
import { showWarnings } from "../components/warnings";
import { describePlan, describeScope } from "../format";
import { planNames, tenantLimits } from "../rates";
import { tenantPath } from "../state/tenants";

/** Assigns or unassigns a tenant, and asks for its name if there is none. */
export function AssignPlanDialog({
  quota,
  ...initial
}: {
  quota: StoredQuota;
  tenant?: string;
  plan?: string | null;
}) {
  const [draft, setDraft] = useState(initial);
  const { tenant = "", plan } = draft;
  const done = plan ? `Assigned ${tenant} to ${plan}` : `Unassigned ${tenant}`;
  async function save() {
    const body = plan ? { plan } : { no_plan: true };
    const { data } = await request<Warned>("PUT", tenantPath(quota.name, tenant), body);
    showWarnings(done, data);
  }
  const plans: Options = planNames(quota).map((name) => [name, name]);
  return (
    <FormDialog
      title={
        initial.tenant
          ? `Plan of ${describeScope(quota.name, tenant)}`
          : `Assign a tenant of ${quota.name}`
      }
      submit={plan ? "Assign" : "Unassign"}
      done={done}
      onSubmit={save}
    >
      <p class="muted">
        The change applies at once, also to queued jobs. Usage so far still counts.
      </p>
      <Fields
        value={draft}
        onChange={setDraft}
        specs={{
          tenant: !initial.tenant && { label: "Tenant", required: true },
          plan: {
            label: "Plan",
            options: [[undefined, "No plan"], ...plans],
            hint: `Limits: ${describePlan(tenantLimits(quota, plan))}`,
          },
        }}
      />
    </FormDialog>
  );
}
