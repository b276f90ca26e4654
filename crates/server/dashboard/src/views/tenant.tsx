import { get, resource, withQuery } from "../api/http";
import type { StoredQuota, TenantUsage } from "../api/types";
import { DialogButton } from "../components/dialog";
import { QueuedTile } from "../components/flow";
import { Card, LoadState, PageHeader, Tile } from "../components/layout";
import { LimitTable } from "../components/limit-table";
import { QuotaControls } from "../components/quota-controls";
import { QuotaLinks } from "../components/quota-links";
import { SpendingByQuota } from "../components/spending";
import { Status } from "../components/status";
import { Count, Link } from "../components/values";
import { AssignPlanDialog } from "../dialogs/assign-plan";
import { CancelJobsDialog } from "../dialogs/bulk";
import { CreditButton } from "../dialogs/credit";
import { list, number, unitName } from "../format";
import { MONEY } from "../money";
import { amountOf, planNames } from "../rates";
import { usePoll } from "../state/poll";
import { useIsAdmin } from "../state/session";
import { spendingUnit } from "../state/spending";
import { loadTenant } from "../state/tenants";

function Actions({ quota, usage }: { quota: StoredQuota; usage: TenantUsage }) {
  const { tenant, plan, plan_quota, limits = [] } = usage;
  const own = limits.filter((limit) => limit.tenant);
  // Plans are often defined once, on the parent.
  const planner = plan_quota ?? (quota.plans ? quota.name : quota.parents?.[0]);
  const admin = useIsAdmin();
  const path = admin && planner ? resource("quotas", planner) : undefined;
  const owner = usePoll<StoredQuota>(path, get, 15_000).data;
  return (
    <>
      {owner?.plans && (
        <DialogButton label="Assign plan">
          <AssignPlanDialog quota={owner} tenant={tenant} plan={plan ?? planNames(owner)[0]} />
        </DialogButton>
      )}
      {admin && usage.queued > 0 && (
        <DialogButton label="Cancel jobs">
          <CancelJobsDialog filter={{ quota: quota.name, tenant }} />
        </DialogButton>
      )}
      <CreditButton limits={own} />
      <QuotaControls quota={quota} of={usage} />
    </>
  );
}

function Summary({ name, usage }: { name: string; usage: TenantUsage }) {
  const { tenant, plan, plan_quota, starts_on, running, queued, spending, limits } = usage;
  const unit = spendingUnit(limits, spending);
  const scope = { quota: name, tenant };
  return (
    <div class="tiles compact">
      <Tile label="Plan" value={plan ?? "None"}>
        {list(
          plan_quota && plan_quota !== name && `assigned in ${plan_quota}`,
          starts_on && `billing day ${starts_on}`,
        )}
      </Tile>
      <Tile
        label="Spent"
        value={spending && <Count value={amountOf(spending.total, unit)} unit={unit} />}
      >
        {unit !== MONEY && unitName(unit)} this month
      </Tile>
      <Tile label="Denials" value={spending && (spending.total.denials ?? 0)}>
        this month
      </Tile>
      <QueuedTile scope={scope} queued={queued}>
        {number(running)} running · <a href={withQuery("#/jobs", scope)}>All jobs</a>
      </QueuedTile>
    </div>
  );
}

/** Everything that limits one customer of a quota. */
export function TenantView({ name, tenant }: { name: string; tenant: string }) {
  const quota = usePoll<StoredQuota>(resource("quotas", name), get, 15_000).data;
  const state = usePoll(tenant, () => loadTenant(name, tenant));
  const usage = state.data;
  const subtitle = (
    <>
      Tenant of <Link to="quotas" id={name} />
      {quota?.parents && (
        <>
          . Also see it in <QuotaLinks names={quota.parents} tenant={tenant} />
        </>
      )}
    </>
  );
  return (
    <>
      <PageHeader title={tenant} parent="quotas" subtitle={subtitle}>
        {quota && usage && <Actions quota={quota} usage={usage} />}
      </PageHeader>
      <LoadState {...state} />
      {usage && (
        <>
          <div class="quota-status">
            <Status condition={usage.condition} scope={{ quota: name, tenant }} />
          </div>
          <Summary name={name} usage={usage} />
          <Card title="Limits">
            <LimitTable limits={usage.limits ?? []} condition={usage.condition} />
          </Card>
          <SpendingByQuota quota={name} tenant={tenant} limits={usage.limits} />
        </>
      )}
    </>
  );
}
