import type { Pool } from "../api/stream-types";
import { describeOverride, plural } from "../format";
import { failuresHref, scopeOf } from "../state/route";
import { Empty } from "./layout";
import { Status } from "./status";
import { Countdown } from "./values";

export function FailuresNotice({ count }: { count?: number }) {
  return count ? (
    <p class="notice neutral">
      {plural(count, "job")} failed in the last 24 hours.{" "}
      <a href={failuresHref()}>Show failed jobs</a>
    </p>
  ) : null;
}

export function NoPools() {
  return (
    <Empty title="No active pools" command="fermata exec --key demo --rate 10/60 -- echo hello">
      A pool appears when a job uses it. <a href="#/events">Submit a job</a>, or run:
    </Empty>
  );
}

export function PoolStatus({ pool }: { pool: Pool }) {
  const { condition, backoff_key, override, mismatches } = pool;
  return (
    <>
      <Status condition={condition} scope={scopeOf(pool)} />
      {backoff_key && <small>Backoff set by key {backoff_key}</small>}
      {mismatches.map((text) => (
        <small key={text}>Mismatch: {text}</small>
      ))}
      {override && (
        <small>
          Override: {describeOverride(override, pool.unit)}
          {override.expires_at && (
            <>
              , ends in <Countdown at={override.expires_at} />
            </>
          )}
          {override.note && ` · ${override.note}`}
        </small>
      )}
    </>
  );
}
