import { useState } from "preact/hooks";
import { get, request, resource, withQuery } from "../api/http";
import type { Reason, StoredQuota } from "../api/types";
import { Confirm, dialog, DialogButton, FormDialog, ResultDialog } from "../components/dialog";
import { Fields, type Options } from "../components/form";
import { Status } from "../components/status";
import { describeScope, duration } from "../format";
import { quotaPool } from "../ids";
import { session, useCanBackOff, useIsAdmin } from "../state/session";
import { loadUsage } from "../state/tenants";
import { BACKOFF_S_MAX, backoffPath } from "./backoff";
import { IfUpgraded, isUpgraded, NEEDS_UPGRADE } from "./upgrade";

const DURATIONS_S = [30, 300, 900, 3600, 4 * 3600, 86400, 7 * 86400];
const HOLDING = ["blocked", "spent", "paused"];

interface Scope {
  name: string;
  tenant?: string;
}

const pausePath = (name: string) => `${resource("quotas", name)}/backoff`;

// Before the upgrade, the routes of windows can still pause and resume a whole quota.
async function pause({ name, tenant }: Scope, for_s: number) {
  if (await isUpgraded()) return request("POST", pausePath(name), { for_s, tenant });
  if (tenant) throw NEEDS_UPGRADE;
  return request("POST", backoffPath(quotaPool(name)), { for_s });
}

async function resume({ name, tenant }: Scope) {
  if (await isUpgraded()) return request("DELETE", withQuery(pausePath(name), { tenant }));
  if (tenant) throw NEEDS_UPGRADE;
  // A vendor's refusal also backs off the quota's further rates.
  const { pool, usage } = await get<StoredQuota>(resource("quotas", name));
  const windows = [pool, ...usage.rates.slice(1).map((rate) => rate.window)];
  return Promise.all(windows.map((id) => request("DELETE", backoffPath(id))));
}

function PauseDialog({ name, tenant }: Scope) {
  const max = session.use()?.backoff_max_s ?? BACKOFF_S_MAX;
  const [draft, setDraft] = useState({ for_s: Math.min(900, max), tenant });
  const scope = describeScope(name, draft.tenant);
  const options: Options = [...DURATIONS_S.filter((s) => s < max), max].map((s) => [
    s,
    duration(s),
  ]);
  return (
    <FormDialog
      title={`Pause ${scope}`}
      submit="Pause"
      done={`Paused ${scope}`}
      onSubmit={() => pause({ name, tenant: draft.tenant || undefined }, draft.for_s)}
    >
      <p class="muted">
        Its jobs, permits and takes wait until the pause ends, and new ones that cannot wait are
        refused. Running jobs continue. A longer pause stays in effect.
      </p>
      <Fields
        value={draft}
        onChange={setDraft}
        specs={{
          for_s: { label: "Duration", options },
          // An idle tenant has no row to pause it from.
          tenant: !tenant && { label: "Tenant", placeholder: "All tenants" },
        }}
      />
    </FormDialog>
  );
}

export function PauseButtons({ paused, ...target }: Scope & { paused?: boolean }) {
  const scope = describeScope(target.name, target.tenant);
  const admin = useIsAdmin();
  const canPause = useCanBackOff(quotaPool(target.name));
  const form = <PauseDialog {...target} />;
  return (
    <>
      {admin && paused && <Resume {...target} />}
      {canPause && (
        <DialogButton label="Pause">
          {target.tenant ? <IfUpgraded title={`Pause ${scope}`}>{form}</IfUpgraded> : form}
        </DialogButton>
      )}
    </>
  );
}

function StillHeld({ title, reasons }: { title: string; reasons: Reason[] }) {
  return (
    <ResultDialog title={title}>
      <p>This still holds its work:</p>
      <Status condition={{ ...reasons[0]!, reasons }} scope={{}} />
    </ResultDialog>
  );
}

export function Resume(target: Scope) {
  const scope = describeScope(target.name, target.tenant);
  async function submit() {
    await resume(target);
    // The pause has ended, so a failed read is not a failure of the form.
    const usage = await loadUsage(target.name, target.tenant).catch(() => undefined);
    const reasons = usage?.condition?.reasons?.filter(({ state }) => HOLDING.includes(state));
    if (reasons?.length)
      dialog.set(<StillHeld title={`Ended the pause of ${scope}`} reasons={reasons} />);
  }
  return (
    <Confirm label="Resume" title={`Resume ${scope}?`} done={`Resumed ${scope}`} onSubmit={submit}>
      Queued jobs may start at once. If the vendor asked for this pause, it may refuse them.
    </Confirm>
  );
}
