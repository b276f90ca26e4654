// A pause is a backoff: of the quota's pool, or of each rate of one tenant.
import { useState } from "preact/hooks";
import { request } from "../api/http";
import type { StoredQuota } from "../api/types";
import { Confirm, DialogButton, FormDialog } from "../components/dialog";
import { Fields, type Options } from "../components/form";
import { describeScope, duration } from "../format";
import { tenantWindow } from "../ids";
import { ratesOf } from "../rates";
import { session, useCanBackOff, useIsAdmin } from "../state/session";
import { BACKOFF_S_MAX, backoffPath } from "./backoff";

const DURATIONS_S = [30, 300, 900, 3600, 4 * 3600, 86400, 7 * 86400];

function PauseDialog({ scope, windows }: { scope: string; windows: string[] }) {
  const max = session.use()?.backoff_max_s ?? BACKOFF_S_MAX;
  const [draft, setDraft] = useState({ for_s: Math.min(900, max) });
  const options: Options = [...DURATIONS_S.filter((s) => s < max), max].map((s) => [
    s,
    duration(s),
  ]);
  return (
    <FormDialog
      title={`Pause ${scope}`}
      submit="Pause"
      done={`Paused ${scope}`}
      onSubmit={() => Promise.all(windows.map((id) => request("POST", backoffPath(id), draft)))}
    >
      <p class="muted">
        Its jobs, permits and takes wait until the pause ends, and new ones that cannot wait are
        refused. Running jobs continue. A longer pause stays in effect.
      </p>
      <Fields value={draft} onChange={setDraft} specs={{ for_s: { label: "Duration", options } }} />
    </FormDialog>
  );
}

export function PauseButtons(props: { quota: StoredQuota; tenant?: string; paused: boolean }) {
  const { quota, tenant, paused } = props;
  const scope = describeScope(quota.name, tenant);
  const windows = tenant
    ? ratesOf(quota, tenant).map((rate) => tenantWindow(quota.name, rate, tenant))
    : [quota.pool];
  const admin = useIsAdmin();
  const canPause = useCanBackOff(windows[0]!);
  function resume() {
    // A vendor's refusal also backs off the quota's further rates.
    const further = tenant ? [] : quota.usage.rates.slice(1).map((rate) => rate.window);
    return Promise.all([...windows, ...further].map((id) => request("DELETE", backoffPath(id))));
  }
  return (
    <>
      {admin && paused && (
        <Confirm
          label="Resume"
          title={`Resume ${scope}?`}
          done={`Resumed ${scope}`}
          onSubmit={resume}
        >
          Queued jobs may start at once. If the vendor asked for this pause, it may refuse them.
        </Confirm>
      )}
      {canPause && (
        <DialogButton label="Pause">
          <PauseDialog scope={scope} windows={windows} />
        </DialogButton>
      )}
    </>
  );
}
