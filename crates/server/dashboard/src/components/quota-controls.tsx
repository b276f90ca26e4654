import type { StoredQuota, TenantUsage } from "../api/types";
import { PauseButtons, quotaTarget } from "../dialogs/pause";
import { QuotaBackoffDialog } from "../dialogs/quota-backoff";
import { QuotaOverrideDialog } from "../dialogs/quota-override";
import { QuotaResetDialog } from "../dialogs/quota-reset";
import { allRates } from "../rates";
import { useCanBackOff, useIsAdmin } from "../state/session";
import { DialogButton } from "./dialog";

/** Pause, Override and Reset, for a quota or one of its tenants. */
export function QuotaControls({ quota, of }: { quota: StoredQuota; of?: TenantUsage }) {
  const tenant = of?.tenant;
  const { condition, pause } = of ?? quota.usage;
  const hasBackoff = condition?.reasons?.some(
    (reason) => reason.code === "backoff" && reason.quota === quota.name && reason.tenant == tenant,
  );
  // A tenant's override and reset act on its own rates, which a relative may define.
  const name = of ? of.limits?.find((limit) => limit.tenant && limit.rate)?.quota : quota.name;
  const admin = useIsAdmin();
  const canBackOff = useCanBackOff(quota.pool);
  const canEdit = admin && name;
  const hasRates = tenant || allRates(quota).length > 0;
  return (
    <>
      <PauseButtons
        {...quotaTarget(quota.name, tenant)}
        hasBackoff={hasBackoff}
        paused={Boolean(pause ?? hasBackoff)}
      />
      {!admin && canBackOff && (
        <DialogButton label="Back off">
          <QuotaBackoffDialog name={quota.name} tenant={tenant} />
        </DialogButton>
      )}
      {canEdit && (
        <DialogButton label="Override">
          <QuotaOverrideDialog name={name} tenant={tenant} />
        </DialogButton>
      )}
      {canEdit && hasRates && (
        <DialogButton label="Reset">
          <QuotaResetDialog name={name} tenant={tenant} />
        </DialogButton>
      )}
    </>
  );
}
