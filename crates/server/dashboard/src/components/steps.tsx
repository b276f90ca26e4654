// The steps of a workflow that the cluster runs.
import type { Step } from "../api/types";
import { list, number, words } from "../format";
import { href } from "../state/route";
import { ChildProgress } from "./children";
import { EventName } from "./event-name";
import { Graph } from "./graph";
import { Card } from "./layout";
import { type Column, Table } from "./table";
import { Badge, JobDuration, type Tone } from "./values";

const STATES: Record<Step["state"], { tone: Tone; symbol: string }> = {
  failed: { tone: "bad", symbol: "✕" },
  cancelled: { tone: "bad", symbol: "■" },
  running: { tone: "info", symbol: "●" },
  waiting: { tone: "warn", symbol: "◐" },
  pending: { tone: "neutral", symbol: "○" },
  skipped: { tone: "neutral", symbol: "–" },
  succeeded: { tone: "good", symbol: "✓" },
};

const COLUMNS: Column<Step>[] = [
  {
    title: "Step",
    cell: ({ node, title, job }) => (
      <>
        {job ? (
          <a class="id" href={href("jobs", job)}>
            {node}
          </a>
        ) : (
          <b>{node}</b>
        )}
        <small>{title}</small>
      </>
    ),
  },
  {
    title: "State",
    cell: ({ state, reused, child_counts }) => (
      <>
        <Badge tone={STATES[state].tone}>{words(state)}</Badge>
        {state === "running" && child_counts && <small>Waiting for children</small>}
        {reused && <small>In an earlier run</small>}
      </>
    ),
  },
  {
    title: "Children",
    kind: "wide",
    optional: true,
    cell: ({ child_counts }) => child_counts && <ChildProgress counts={child_counts} />,
  },
  { title: "Duration", kind: "numeric", cell: (step) => <JobDuration job={step} /> },
  { title: "Event", cell: ({ event }) => <EventName id={event} /> },
  {
    title: "Details",
    kind: "wide",
    optional: true,
    // A cause may begin with the ID of a node, which must keep its case.
    cell: ({ error, cause }) => (error ? <span class="error-line">{error}</span> : cause),
  },
  {
    title: "After",
    kind: "wide",
    optional: true,
    cell: ({ after, always }) =>
      after && (
        <>
          <span class="clamped" title={after.join(", ")}>
            {after.join(", ")}
          </span>
          {always && <small>Always runs, even after a failure</small>}
        </>
      ),
  },
];

function describeCounts(steps: Step[]) {
  const counts = Object.keys(STATES).map((state) => {
    const count = steps.filter((step) => step.state === state).length;
    return count && `${number(count)} ${state}`;
  });
  return list(...counts);
}

export function Steps({ steps }: { steps: Step[] }) {
  const nodes = steps.map(({ node, title, after, state, job }) => ({
    id: node,
    title,
    after,
    tone: STATES[state].tone,
    href: job ? href("jobs", job) : undefined,
    detail: (
      <>
        <span aria-hidden="true">{STATES[state].symbol}</span> {words(state)}
      </>
    ),
  }));
  return (
    <div class="steps short">
      <Card title="Steps" aside={describeCounts(steps)}>
        <Graph nodes={nodes} />
        <Table rows={steps} rowKey={({ node }) => node} columns={COLUMNS} />
      </Card>
    </div>
  );
}
