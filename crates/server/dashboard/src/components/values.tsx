import type { ComponentChildren } from "preact";
import type { Cost, Job } from "../api/types";
import { waitsForChildren } from "../children";
import {
  abbreviate,
  duration,
  isLarge,
  milliseconds,
  nameWindow,
  number,
  percent,
  words,
} from "../format";
import { isWindowId, quotaOfWindow, REDACTED } from "../ids";
import { dollars, MONEY } from "../money";
import { useNow } from "../state/clock";
import { href, tenantHref } from "../state/route";
import { isAddressable } from "../state/tenants";

export type Tone = "good" | "warn" | "bad" | "info" | "neutral";

export function Badge({
  tone = "neutral",
  children,
}: {
  tone?: Tone;
  children: ComponentChildren;
}) {
  return <span class={`badge ${tone}`}>{children}</span>;
}

type JobOutcome = Pick<Job, "state"> & Partial<Job>;

/** The caller of a permit without an event has seen its failure, so nobody else needs to act. */
export const failureTone = ({ executor, event }: JobOutcome) =>
  executor === "caller" && !event ? "warn" : "bad";

export function JobState({ job }: { job: JobOutcome }) {
  if (job.state === "aborted")
    return <Badge tone={failureTone(job)}>{words(job.reason ?? "aborted")}</Badge>;
  if (job.state === "complete") {
    return job.code ? (
      <Badge tone={failureTone(job)}>Failed (code {job.code})</Badge>
    ) : (
      <Badge tone="good">Succeeded</Badge>
    );
  }
  if (job.cancel) return <Badge tone="warn">Stopping</Badge>;
  if (waitsForChildren(job)) return <Badge tone="info">Waiting for children</Badge>;
  const waits = job.state === "queued" || job.state === "delayed";
  return <Badge tone={waits ? "warn" : "info"}>{words(job.state)}</Badge>;
}

/** A table may clip a longer ID. */
const CLIPPED_LENGTH = 20;

export function Link({ to, id }: { to: string; id?: string | null }) {
  if (id === REDACTED) return <i class="muted">hidden</i>;
  return id ? (
    <a class="id" href={href(to, id)} title={id.length > CLIPPED_LENGTH ? id : undefined}>
      {id}
    </a>
  ) : (
    <span class="muted">–</span>
  );
}

/** A UUID, or the hash of an idempotency key. Either may have a suffix. */
const GENERATED_ID = /^([0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}|key-[0-9a-f]{32})/;

/** A link for a table. Generated IDs differ at the end, so they are clipped at the start. */
export function JobLink({ id }: { id: string }) {
  if (!GENERATED_ID.test(id)) return <Link to="jobs" id={id} />;
  return (
    <a class="id generated" href={href("jobs", id)} title={id}>
      <bdi dir="ltr">{id}</bdi>
    </a>
  );
}

/** Only the tenants of a quota have a page. */
export function TenantLink({ quota, tenant }: { quota?: string | null; tenant: string }) {
  if (!quota || !isAddressable(tenant)) return <>{tenant}</>;
  return (
    <a class="id" href={tenantHref(quota, tenant)}>
      {tenant}
    </a>
  );
}

/** Links to the page of a pool or window, or to that of its quota. */
export function WindowLink({
  id,
  quota,
  name,
}: {
  id?: string | null;
  quota?: string | null;
  name?: string;
}) {
  const owner = id && quotaOfWindow(id, quota);
  if (!id || !owner) return <Link to="pools" id={id} />;
  return (
    <a class="id" href={href("quotas", owner)}>
      {name ?? nameWindow(id, quota)}
    </a>
  );
}

/** A count that fits a table cell. The tooltip has all the digits. */
export function Count({ value, unit }: { value: number; unit?: string }) {
  if (unit === MONEY) return <>{dollars(value)}</>;
  return <span title={isLarge(value) ? number(value) : undefined}>{abbreviate(value)}</span>;
}

export function Costs({ cost, quota }: { cost: Cost; quota?: string | null }) {
  return (
    <>
      {Object.entries(cost).map(([id, units]) => (
        <div key={id}>
          <Count value={units} unit={id} />{" "}
          {isWindowId(id) ? (
            <>
              <span class="muted">in</span> <WindowLink id={id} quota={quota} />
            </>
          ) : (
            id !== MONEY && id
          )}
        </div>
      ))}
    </>
  );
}

export function Ratio(props: { value: number; max?: number | null; unit?: string; href?: string }) {
  const { value, max, unit, href } = props;
  const count = <Count value={value} unit={unit} />;
  return (
    <span class="nowrap">
      <b>{href ? <a href={href}>{count}</a> : count}</b>
      {max != null && (
        <span class="muted">
          {" "}
          {unit === MONEY ? "of" : "/"} <Count value={max} unit={unit} />
          {unit && unit !== MONEY && ` ${unit}`}
        </span>
      )}
    </span>
  );
}

export function Share({ value, total, unit }: { value: number; total: number; unit?: string }) {
  return (
    <span class="nowrap">
      <b>
        <Count value={value} unit={unit} />
      </b>
      {total > 0 && <span class="muted"> ({percent(value, total)})</span>}
    </span>
  );
}

export function Bar({
  label,
  value,
  max,
  tone,
}: {
  label: string;
  value: number;
  max: number;
  tone?: Tone;
}) {
  const share = max ? Math.min(1, value / max) : 1;
  return (
    <div
      class={`bar ${tone ?? "info"}`}
      role="meter"
      aria-label={label}
      aria-valuenow={value}
      aria-valuemax={max}
    >
      <div style={{ width: `${share * 100}%` }} />
    </div>
  );
}

/** Says what `requests` counts, because the cluster does not see the calls that a job makes. */
export function UnitNote({ unit }: { unit?: string }) {
  return unit === "requests" ? (
    <small title="Unless it has a cost in requests">1 per job, permit or take</small>
  ) : null;
}

export function Usage(props: { label: string; value: number; max: number; unit?: string }) {
  return (
    <div class="usage">
      <Ratio {...props} />
      <Bar {...props} />
      <UnitNote unit={props.unit} />
    </div>
  );
}

export function ShareBar(props: { label: string; value: number; total: number; unit?: string }) {
  return (
    <div class="usage">
      <Share {...props} />
      <Bar {...props} max={props.total || 1} tone="neutral" />
    </div>
  );
}

type At = { at?: string | null };

export function Countdown({ at }: At) {
  const now = useNow();
  return at ? (
    <time dateTime={at} title={at}>
      {duration((Date.parse(at) - now) / 1000)}
    </time>
  ) : (
    <>–</>
  );
}

export function Ago({ at }: At) {
  const now = useNow();
  return at ? (
    <time dateTime={at} title={at}>
      {duration((now - Date.parse(at)) / 1000)} ago
    </time>
  ) : (
    <>–</>
  );
}

type Timed = Pick<Job, "started_at" | "ended_at" | "take">;

/** The time from the start of the latest attempt until the job's end, or until now. */
export function durationMs({ started_at, ended_at, take }: Timed, now = Date.now()) {
  if (!started_at || take) return undefined;
  return Math.max(0, (ended_at ? Date.parse(ended_at) : now) - Date.parse(started_at));
}

export function JobDuration({ job }: { job: Timed }) {
  const ms = durationMs(job, useNow());
  if (ms == null) return <>–</>;
  return <>{job.ended_at && ms < 1000 ? milliseconds(ms) : duration(Math.floor(ms / 1000))}</>;
}

const dates = new Intl.DateTimeFormat("en", {
  dateStyle: "medium",
  timeStyle: "medium",
  hourCycle: "h23",
});

export const formatTime = (at: string) => dates.format(new Date(at));

export function Time({ at }: At) {
  return at ? (
    <time dateTime={at} title={at}>
      {formatTime(at)}
    </time>
  ) : (
    <>–</>
  );
}
