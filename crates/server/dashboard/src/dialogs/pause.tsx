import { useState } from "preact/hooks";
import { request, resource, withQuery } from "../api/http";
import type { Reason, Schemas } from "../api/types";
import { Confirm, dialog, DialogButton, FormDialog, ResultDialog } from "../components/dialog";
import { Fields, type Options } from "../components/form";
import { Status } from "../components/status";
import { showWarnings } from "../components/warnings";
import { describeScope, duration } from "../format";
import { isEventPool, quotaPool } from "../ids";
import { useIsAdmin } from "../state/session";
import { clearQuotaBackoff, DURATIONS_S } from "./quota-backoff";

const ENDS: Options = [
  [undefined, "Until resumed"],
  ...DURATIONS_S.map((seconds): Options[0] => [seconds, duration(seconds)]),
];

/** An event or pool by its ID, or a quota or one of its tenants. */
export interface PauseTarget {
  id: string;
  quota?: string;
  tenant?: string;
  /** Whether the quota or tenant has a backoff on any of its rates. */
  hasBackoff?: boolean;
}

export const quotaTarget = (quota: string, tenant?: string): PauseTarget => ({
  id: quotaPool(quota),
  quota,
  tenant,
});

const describe = ({ id, quota, tenant }: PauseTarget) =>
  quota ? describeScope(quota, tenant) : id;

function PauseDialog(target: PauseTarget) {
  const [draft, setDraft] = useState({ tenant: target.tenant });
  const scope = describe({ ...target, ...draft });
  async function submit() {
    const { data } = await request<Schemas["PauseView"]>(
      "PUT",
      resource("pauses", target.id),
      draft,
    );
    const warnings = data.warnings?.map((message) => ({ code: "pause", message }));
    showWarnings(`The pause of ${scope}`, { warnings });
  }
  return (
    <FormDialog title={`Pause ${scope}`} submit="Pause" done={`Paused ${scope}`} onSubmit={submit}>
      <p class="muted">
        {target.quota ? "Its jobs, permits and takes" : "Its jobs"} wait until the pause ends, and
        new ones that cannot wait are refused. Running jobs continue. A longer pause stays in
        effect, and no override lifts it.
      </p>
      <Fields
        value={draft}
        onChange={setDraft}
        specs={{
          note: { label: "Note", placeholder: "Reason or ticket" },
          for_s: { label: "Duration", options: ENDS },
          // An idle tenant has no row to pause it from.
          tenant: Boolean(target.quota && !target.tenant) && {
            label: "Tenant",
            placeholder: "All tenants",
          },
        }}
      />
    </FormDialog>
  );
}

export function Pause(target: PauseTarget) {
  if (!useIsAdmin()) return null;
  return (
    <DialogButton label="Pause">
      <PauseDialog {...target} />
    </DialogButton>
  );
}

export function PauseButtons({ paused, ...target }: PauseTarget & { paused: boolean }) {
  if (!useIsAdmin()) return null;
  return (
    <>
      {paused && <Resume {...target} />}
      <Pause {...target} />
    </>
  );
}

function StillHeld({ target, reasons }: { target: PauseTarget; reasons: Reason[] }) {
  const isOfPart = ({ tenant, scope }: Reason) =>
    tenant ? !target.tenant && !isEventPool(target.id) : scope !== target.id && isEventPool(scope);
  return (
    <ResultDialog title={`Ended the pause of ${describe(target)}`}>
      <p>
        {reasons.every(isOfPart)
          ? "Its work has resumed, except for:"
          : "These still hold some or all of its work:"}
      </p>
      <Status condition={{ ...reasons[0]!, reasons }} scope={{}} />
    </ResultDialog>
  );
}

/** Returns what still holds the target's work. */
async function resume({ id, quota, tenant, hasBackoff }: PauseTarget) {
  // A resume ends only the backoff at its own ID, and each further rate has another.
  if (quota && hasBackoff) await clearQuotaBackoff({ name: quota, tenant });
  const path = withQuery(resource("pauses", id), { tenant });
  return (await request<Schemas["ResumeView"]>("DELETE", path)).data.still;
}

/** Offers to end the pause or override that a reason names, wherever it is set. */
export function ResumeReason({ reason }: { reason?: Pick<Reason, "scope" | "quota" | "tenant"> }) {
  const { scope, quota, tenant } = reason ?? {};
  if (!useIsAdmin() || !scope) return null;
  const isOfQuota = quota && (tenant || scope === quotaPool(quota));
  return <Resume {...(isOfQuota ? quotaTarget(quota, tenant ?? undefined) : { id: scope })} />;
}

export function Resume(target: PauseTarget) {
  const scope = describe(target);
  async function submit() {
    const reasons = await resume(target);
    if (reasons?.length) dialog.set(<StillHeld target={target} reasons={reasons} />);
  }
  return (
    <Confirm label="Resume" title={`Resume ${scope}?`} done={`Resumed ${scope}`} onSubmit={submit}>
      Queued jobs may start at once. This also ends its backoff, and an override of 0 jobs at once.
      If the vendor asked for the backoff, it may refuse them.
    </Confirm>
  );
}
