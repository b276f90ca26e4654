import { useMemo } from "preact/hooks";
import type { Cluster } from "../api/types";
import { duration } from "../format";
import { useNow } from "../state/clock";
import { route } from "../state/route";
import { heartbeat, rejection, visible } from "../state/stream";
import { Badge } from "./values";

const STALE_AFTER_MS = 5000;

function useStaleness() {
  useNow();
  const { at, status } = heartbeat.use();
  const silentMs = performance.now() - at;
  const ageMs = silentMs + (status?.age_ms ?? 0);
  const rejected = rejection.use();
  // A tab that returns from the background needs a moment to reconnect.
  const isVisible = visible.use();
  const shownAt = useMemo(() => performance.now(), [isVisible]);
  if (!isVisible || performance.now() - shownAt < 1000) return undefined;
  if (rejected) return { ageMs, reason: `The node rejected live updates: ${rejected.detail}.` };
  if (silentMs > STALE_AFTER_MS)
    return { ageMs, reason: "The node is not responding. Reconnecting…" };
  if (!status?.stale) return undefined;
  return {
    ageMs,
    reason: status.has_leader ? "This node is behind the leader." : "This node has no leader.",
  };
}

export function LiveBadge() {
  if (useStaleness()) return <Badge tone="bad">● Stale</Badge>;
  return heartbeat.get().status ? <Badge tone="good">● Live</Badge> : <Badge>Connecting</Badge>;
}

/** The same page on each other node. `cluster` is the last view that this node gave. */
function OtherNodes({ cluster }: { cluster?: Cluster }) {
  route.use();
  const others = cluster?.nodes.filter(
    ({ id, client_url }) => id !== cluster.node && /^https?:\/\//.test(client_url ?? ""),
  );
  return others?.length ? (
    <>
      {" "}
      Open this page on{" "}
      {others.map(({ id, client_url }, index) => (
        <span key={id}>
          {index > 0 && " or "}
          <a href={`${client_url?.replace(/\/$/, "")}/${location.hash}`}>node {id}</a>
        </span>
      ))}
      .
    </>
  ) : null;
}

export function HealthBanner({ cluster }: { cluster?: Cluster }) {
  const stale = useStaleness();
  const { degraded, problems = [] } = heartbeat.get().status ?? {};
  if (stale) {
    return (
      <p class="banner bad">
        <span role="alert">
          <b>Data is stale.</b> {stale.reason}
        </span>{" "}
        Last current {duration(stale.ageMs / 1000)} ago.
        <OtherNodes cluster={cluster} />
      </p>
    );
  }
  return degraded ? (
    <p class="banner warn">
      <b role="alert">The cluster is degraded:</b> {problems.join("; ")}.{" "}
      <a href="#/cluster">Show the nodes</a>
    </p>
  ) : null;
}

export function SecurityWarnings({ cluster }: { cluster?: Cluster }) {
  const warnings = cluster?.security_warnings ?? [];
  return (
    <>
      {warnings.map(({ detail }) => (
        <p key={detail} class="notice bad">
          <b>Security warning:</b> {detail}
        </p>
      ))}
    </>
  );
}
