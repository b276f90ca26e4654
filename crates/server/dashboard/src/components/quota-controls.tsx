import type { StoredQuota } from "../api/types";
import { PauseButtons } from "../dialogs/pause";
import { QuotaOverrideDialog } from "../dialogs/quota-override";
import { QuotaResetDialog } from "../dialogs/quota-reset";
import { allRates, tenantRates } from "../rates";
import { useIsAdmin } from "../state/session";
import { DialogButton } from "./dialog";

/** Pause, Override and Reset, for a quota or one of its tenants. */
export function QuotaControls(props: {
  quota: StoredQuota;
  tenant?: string;
  plan?: string | null;
  paused: boolean;
}) {
  const { quota, tenant } = props;
  const admin = useIsAdmin();
  // A tenant's override and reset act on its own rates.
  const canEdit = admin && (!tenant || tenantRates(quota, props.plan).length > 0);
  const hasRates = allRates(quota).length > 0;
  return (
    <>
      <PauseButtons name={quota.name} tenant={tenant} paused={props.paused} />
      {canEdit && (
        <DialogButton label="Override">
          <QuotaOverrideDialog name={quota.name} tenant={tenant} />
        </DialogButton>
      )}
      {canEdit && hasRates && (
        <DialogButton label="Reset">
          <QuotaResetDialog name={quota.name} tenant={tenant} />
        </DialogButton>
      )}
    </>
  );
}
