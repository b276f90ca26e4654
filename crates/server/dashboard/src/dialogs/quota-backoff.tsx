// The backoff of a quota or tenant.
import { useState } from "preact/hooks";
import { request, resource, withQuery } from "../api/http";
import { Confirm, FormDialog } from "../components/dialog";
import { Fields, type Options } from "../components/form";
import { describeScope, duration } from "../format";
import { session } from "../state/session";
import { BACKOFF_S_MAX } from "./backoff";

export const DURATIONS_S = [30, 300, 900, 3600, 4 * 3600, 86400, 7 * 86400];

interface Scope {
  name: string;
  tenant?: string;
}

const quotaBackoffPath = (name: string) => `${resource("quotas", name)}/backoff`;

const backOff = ({ name, tenant }: Scope, for_s: number) =>
  request("POST", quotaBackoffPath(name), { for_s, tenant });

export const clearQuotaBackoff = ({ name, tenant }: Scope) =>
  request("DELETE", withQuery(quotaBackoffPath(name), { tenant }));

export function QuotaBackoffDialog({ name, tenant }: Scope) {
  const max = session.use()?.backoff_max_s ?? BACKOFF_S_MAX;
  const [draft, setDraft] = useState({ for_s: Math.min(900, max), tenant });
  const scope = describeScope(name, draft.tenant);
  const options: Options = [...DURATIONS_S.filter((s) => s < max), max].map((s) => [
    s,
    duration(s),
  ]);
  return (
    <FormDialog
      title={`Back off ${scope}`}
      submit="Back off"
      done={`Paused ${scope}`}
      onSubmit={() => backOff({ name, tenant: draft.tenant || undefined }, draft.for_s)}
    >
      <p class="muted">
        Its jobs, permits and takes wait until the backoff ends, and new ones that cannot wait are
        refused. Running jobs continue. A longer backoff stays in effect.
      </p>
      <Fields
        value={draft}
        onChange={setDraft}
        specs={{
          for_s: { label: "Duration", options },
          // An idle tenant has no row to back it off from.
          tenant: !tenant && { label: "Tenant", placeholder: "All tenants" },
        }}
      />
    </FormDialog>
  );
}

export function ClearQuotaBackoff(target: Scope) {
  return (
    <Confirm
      label="Clear backoff"
      title={`Clear the backoff of ${describeScope(target.name, target.tenant)}?`}
      done="Backoff cleared"
      onSubmit={() => clearQuotaBackoff(target)}
    >
      Queued jobs may start at once, and the vendor may still refuse them. A pause stays in effect.
    </Confirm>
  );
}
