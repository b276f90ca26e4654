import type { Pool } from "../api/stream-types";
import type { WaitsFor } from "../api/types";
import { describeOverride, words } from "../format";
import { Badge, Countdown } from "./values";

const WAITS: Record<string, string> = {
  slot: "Slots full",
  window: "Throttled",
  rate: "Throttled",
  server: "No free server",
};

export function WaitBadge({
  waits_for,
  waits_for_tenant_slot,
}: {
  waits_for?: WaitsFor | null;
  waits_for_tenant_slot?: boolean;
}) {
  if (waits_for_tenant_slot) return <Badge tone="warn">Tenant's slots full</Badge>;
  const gate = waits_for?.gate;
  return (
    <Badge tone={gate === "server" ? "bad" : "warn"}>{(gate && WAITS[gate]) ?? "Waiting"}</Badge>
  );
}

function State({ pool }: { pool: Pool }) {
  const { override, waits_for, window } = pool;
  if (override?.amount === 0 || (override?.count === 0 && pool.limits.rate)) {
    return <Badge tone="bad">Paused</Badge>;
  }
  if (pool.backoff_until) return <Badge tone="warn">Backing off</Badge>;
  if (waits_for) return <WaitBadge {...pool} />;
  if (window && window.used >= window.max) return <Badge tone="warn">At limit</Badge>;
  return <Badge tone="good">OK</Badge>;
}

export function PoolStatus({ pool }: { pool: Pool }) {
  const { backoff_until, override, mismatches, waits_for } = pool;
  return (
    <>
      <div class="badges">
        <State pool={pool} />
        {override && <Badge tone="info">Override</Badge>}
        {mismatches.length > 0 && <Badge tone="bad">Mismatch</Badge>}
      </div>
      {backoff_until ? (
        <small>
          Backoff ends in <Countdown at={backoff_until} />
        </small>
      ) : (
        waits_for?.gate === "rate" && <small>by {waits_for.id}</small>
      )}
      {override && (
        <small>
          {words(describeOverride(override))}
          {override.expires_at && (
            <>
              , ends in <Countdown at={override.expires_at} />
            </>
          )}
          {override.note && ` · ${override.note}`}
        </small>
      )}
      {mismatches.map((text) => (
        <small key={text}>{text}</small>
      ))}
    </>
  );
}
