import type { Pool } from "../api/stream-types";
import type { PoolStatus as Status, WaitsFor } from "../api/types";
import { describeOverride, plural, sentence, words } from "../format";
import { failuresHref, type JobScope, scopeOf } from "../state/route";
import { Badge, Countdown, type Tone } from "./values";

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

const STATUSES: Record<Status, [label: string, tone: Tone]> = {
  blocked: ["Blocked", "bad"],
  no_server: ["No free server", "bad"],
  paused: ["Paused", "bad"],
  backing_off: ["Backing off", "warn"],
  failing: ["Failing", "bad"],
  throttled: ["Throttled", "warn"],
  saturated: ["Slots full", "warn"],
  at_limit: ["At limit", "warn"],
  ok: ["OK", "good"],
};

export const isTrouble = (status: Status) => status !== "ok" && status !== "at_limit";

/** Failures are left out, because the pages show them as a link. */
export const reasonOf = (detail?: string | null) =>
  sentence(
    (detail ?? "").replace(/(^|; )\d+ jobs? failed in the last 24 hours/, "").replace(/^; /, ""),
  );

export function StatusBadge({ status, label }: { status: Status; label?: string }) {
  const [usual, tone] = STATUSES[status] ?? [words(status), "warn"];
  return <Badge tone={tone}>{label ?? usual}</Badge>;
}

export function FailuresNotice({ count }: { count?: number }) {
  return count ? (
    <p class="notice bad">
      {plural(count, "job")} failed in the last 24 hours.{" "}
      <a href={failuresHref()}>Show failed jobs</a>
    </p>
  ) : null;
}

export function FailuresLink({ scope, count }: { scope: JobScope; count?: number }) {
  return count ? (
    <small>
      <a href={failuresHref(scope)}>{plural(count, "failed job")}</a> in 24 hours
    </small>
  ) : null;
}

export function PoolStatus({ pool }: { pool: Pool }) {
  const { status, status_detail, backoff_until, backoff_key, override, mismatches } = pool;
  // A pool's own failures, backoff and override have their lines below.
  const explained = { failing: true, backing_off: backoff_until, paused: override?.amount === 0 };
  const detail = !explained[status as keyof typeof explained] && reasonOf(status_detail);
  return (
    <>
      <div class="badges">
        <StatusBadge status={status} />
        {override && <Badge tone="info">Override</Badge>}
        {mismatches.length > 0 && <Badge tone="bad">Mismatch</Badge>}
      </div>
      {detail && <small>{detail}</small>}
      <FailuresLink scope={scopeOf(pool)} count={pool.recent_failures} />
      {backoff_until && (
        <small>
          Backoff ends in <Countdown at={backoff_until} />
          {backoff_key && `, caused by key ${backoff_key}`}
        </small>
      )}
      {override && (
        <small>
          {words(describeOverride(override, pool.unit))}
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

export function OverrideWarnings({ warnings = [] }: { warnings?: string[] }) {
  return (
    <>
      {warnings.map((text) => (
        <p key={text} class="notice warn">
          {sentence(text)}
        </p>
      ))}
    </>
  );
}
