import type { ComponentChildren } from "preact";
import { withQuery } from "../api/http";
import type { Flow } from "../api/types";
import { number, paces } from "../format";
import { failuresHref, type JobScope } from "../state/route";
import { Tile } from "./layout";
import { Countdown, Ratio, Time } from "./values";

const rates = (flow?: Flow | null) => paces(flow?.arrivals_per_s ?? 0, flow?.starts_per_s ?? 0);

/** Where a backlog is heading, for a table cell. */
export function FlowLines({ flow }: { flow?: Flow | null }) {
  if (!flow?.drain) return null;
  const [arrivals, starts] = rates(flow);
  return (
    <span class="nowrap">
      {flow.drain === "not_draining" ? "Not draining" : <Countdown at={flow.drains_at} />}
      <small>In {arrivals}</small>
      <small>Out {starts}</small>
    </span>
  );
}

function whyNotDraining(flow: Flow): string {
  if (!flow.starts_per_s) return "no jobs start";
  if (flow.arrivals_per_s < flow.starts_per_s)
    return "some jobs cannot start, however long they wait";
  return "jobs arrive at least as fast as they start";
}

export function DrainTile({ flow, queued }: { flow?: Flow | null; queued: number }) {
  if (flow?.drain === "not_draining") {
    return (
      <Tile label="Time to drain" value="Not draining">
        {whyNotDraining(flow)}
      </Tile>
    );
  }
  return (
    <Tile label="Time to drain" value={<Countdown at={flow?.drains_at} />}>
      {flow?.drains_at ? (
        <>
          around <Time at={flow.drains_at} />
        </>
      ) : flow?.drain || queued ? (
        "unknown until more jobs start"
      ) : (
        "nothing is queued"
      )}
    </Tile>
  );
}

/** Links to the queued jobs of `scope`. A bucket has none, because its jobs wait in other pools. */
export function QueuedTile(props: {
  scope?: JobScope;
  queued?: number;
  max?: number | null;
  children: ComponentChildren;
}) {
  const { scope, queued, max, children } = props;
  const href = scope && queued ? withQuery("#/jobs", { ...scope, state: "queued" }) : undefined;
  return (
    <Tile
      label="Queued"
      value={queued == null ? undefined : <Ratio value={queued} max={max} href={href} />}
    >
      {children}
    </Tile>
  );
}

/** `failures` is absent while it is unknown. */
export function FailedTile({ scope, failures }: { scope: JobScope; failures?: number }) {
  return (
    <Tile
      label="Failed"
      value={failures ? <a href={failuresHref(scope)}>{number(failures)}</a> : failures}
    >
      in 24 hours, not rerun or dismissed
    </Tile>
  );
}

export function FlowTiles(props: {
  scope: JobScope;
  flow?: Flow | null;
  queued: number;
  failures?: number;
}) {
  const { scope, flow, queued, failures } = props;
  const [arrivals, starts] = rates(flow);
  return (
    <>
      <Tile label="Arrival rate" value={arrivals}>
        sustained, without bursts
      </Tile>
      <Tile label="Start rate" value={starts} />
      <DrainTile flow={flow} queued={queued} />
      <FailedTile scope={scope} failures={failures ?? 0} />
    </>
  );
}
