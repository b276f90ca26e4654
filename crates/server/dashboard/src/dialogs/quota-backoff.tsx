// The backoff of a quota or tenant. It also stands in for a pause below format 6.
import { useState } from "preact/hooks";
import { get, request, resource, withQuery } from "../api/http";
import type { StoredQuota } from "../api/types";
import { Confirm, FormDialog } from "../components/dialog";
import { Fields, type Options } from "../components/form";
import { describeScope, duration } from "../format";
import { quotaPool } from "../ids";
import { session } from "../state/session";
import { BACKOFF_S_MAX, backoffPath } from "./backoff";
import { IfUpgraded, isUpgraded, NEEDS_UPGRADE } from "./upgrade";

export const DURATIONS_S = [30, 300, 900, 3600, 4 * 3600, 86400, 7 * 86400];

interface Scope {
  name: string;
  tenant?: string;
}

const quotaBackoffPath = (name: string) => `${resource("quotas", name)}/backoff`;

// Below format 4, the routes of windows can still back off a whole quota.
async function backOff({ name, tenant }: Scope, for_s: number) {
  if (await isUpgraded()) return request("POST", quotaBackoffPath(name), { for_s, tenant });
  if (tenant) throw NEEDS_UPGRADE;
  return request("POST", backoffPath(quotaPool(name)), { for_s });
}

export async function clearQuotaBackoff({ name, tenant }: Scope) {
  if (await isUpgraded()) return request("DELETE", withQuery(quotaBackoffPath(name), { tenant }));
  if (tenant) throw NEEDS_UPGRADE;
  // A vendor's refusal also backs off the quota's further rates.
  const { pool, usage } = await get<StoredQuota>(resource("quotas", name));
  const windows = [pool, ...usage.rates.slice(1).map((rate) => rate.window)];
  return Promise.all(windows.map((id) => request("DELETE", backoffPath(id))));
}

export function QuotaBackoffDialog({ name, tenant, label }: Scope & { label: string }) {
  const max = session.use()?.backoff_max_s ?? BACKOFF_S_MAX;
  const [draft, setDraft] = useState({ for_s: Math.min(900, max), tenant });
  const scope = describeScope(name, draft.tenant);
  const title = `${label} ${scope}`;
  const options: Options = [...DURATIONS_S.filter((s) => s < max), max].map((s) => [
    s,
    duration(s),
  ]);
  const form = (
    <FormDialog
      title={title}
      submit={label}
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
  return tenant ? <IfUpgraded title={title}>{form}</IfUpgraded> : form;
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
