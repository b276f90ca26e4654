import { request, resource, withQuery } from "../api/http";
import type { Cluster, ClusterNode, LeaderChange, WorkerView } from "../api/types";
import { Confirm } from "../components/dialog";
import { Card, Empty, LoadState, PageHeader, Tile } from "../components/layout";
import { byId, type Column, PagedTable, Table } from "../components/table";
import { Ago, Badge, Time, type Tone, Usage } from "../components/values";
import { WorkerEventsButton } from "../dialogs/worker-events";
import { number, words } from "../format";
import { usePoll } from "../state/poll";
import { useIsAdmin } from "../state/session";

const ROLE_TONES: Record<string, Tone> = { leader: "info", candidate: "warn", unreachable: "bad" };

const NODE_COLUMNS: Column<ClusterNode>[] = [
  {
    title: "Node",
    cell: (node) => (
      <>
        <b>Node {node.id}</b>
        <small>{node.client_url}</small>
      </>
    ),
  },
  { title: "Role", cell: ({ role }) => <Badge tone={ROLE_TONES[role]}>{words(role)}</Badge> },
  { title: "Applied index", kind: "numeric", cell: (node) => number(node.applied) },
  { title: "Lag (entries)", kind: "numeric", cell: (node) => number(node.lag) },
  { title: "Clock skew (ms)", kind: "numeric", cell: (node) => number(node.clock_skew_ms) },
  { title: "Time zone", cell: (node) => node.time_zone ?? "–" },
  { title: "Version", cell: (node) => node.version ?? "–" },
];

const NODE_ACTIONS: Column<ClusterNode> = {
  title: "Actions",
  kind: "buttons",
  cell: ({ id, role, voter }) =>
    role === "follower" &&
    voter && (
      <Confirm
        label="Make leader"
        title={`Transfer leadership to node ${id}?`}
        done="Leadership transferred"
        onSubmit={() => request("POST", "cluster/transfer", { to: id })}
      >
        New jobs wait briefly. Running jobs continue.
      </Confirm>
    ),
};

const CHANGE_COLUMNS: Column<LeaderChange>[] = [
  {
    title: "Time",
    cell: ({ at }) => (
      <>
        <Time at={at} />
        <small>
          <Ago at={at} />
        </small>
      </>
    ),
  },
  { title: "New leader", cell: ({ leader }) => (leader == null ? "Unknown" : `Node ${leader}`) },
  { title: "Term", kind: "numeric", cell: ({ term }) => number(term) },
  { title: "Jobs requeued", kind: "numeric", cell: ({ requeued }) => number(requeued) },
  { title: "Starts refunded", kind: "numeric", cell: ({ refunded }) => number(refunded) },
];

function LeaderChanges({ changes = [] }: { changes?: LeaderChange[] }) {
  return (
    <div class="short">
      <Card
        title="Changes of leader"
        aside="A new leader requeues the jobs that were starting, and refunds their starts"
      >
        <Table
          rows={changes}
          rowKey={({ at, term }) => `${term} ${at}`}
          columns={CHANGE_COLUMNS}
          empty={<p class="body muted">None recorded.</p>}
        />
      </Card>
    </div>
  );
}

const isIdle = ({ online, active, starting }: WorkerView) => !online && active + starting === 0;

function workerStatus(worker: WorkerView) {
  const { id, draining, enabled, failing, online } = worker;
  if (draining && online) return <Badge tone="warn">Draining</Badge>;
  if (draining && isIdle(worker)) {
    return (
      <>
        <Badge>Left</Badge>
        {!enabled && <small>Gets no jobs until it is enabled</small>}
      </>
    );
  }
  if (!online && !enabled) return <Badge>Disabled, offline</Badge>;
  if (!enabled) return <Badge>Disabled</Badge>;
  if (online && failing) {
    return (
      <>
        <Badge tone="bad">Failing</Badge>
        <small>
          <a href={withQuery("#/jobs", { server: id, result: "failed" })}>
            {number(failing)} attempts in a row
          </a>
        </small>
      </>
    );
  }
  return online ? <Badge tone="good">Online</Badge> : <Badge tone="bad">Offline</Badge>;
}

const WORKER_COLUMNS: Column<WorkerView>[] = [
  {
    title: "Worker",
    cell: ({ id }) => (
      <a class="id" href={withQuery("#/jobs", { server: id, state: "active" })}>
        {id}
      </a>
    ),
  },
  { title: "Status", cell: workerStatus },
  { title: "Groups", cell: ({ groups }) => groups.join(", ") || "–" },
  { title: "Only events", optional: true, cell: ({ events }) => events?.join(", ") },
  {
    title: "Load",
    cell: ({ weight, max_jobs }) =>
      max_jobs ? (
        <Usage label="Load" value={weight} max={max_jobs} />
      ) : (
        `${number(weight)}, no limit`
      ),
  },
  { title: "Running", kind: "numeric", cell: (worker) => number(worker.active + worker.starting) },
  { title: "Last poll", kind: "numeric", cell: (worker) => <Ago at={worker.seen_at} /> },
];

function DrainOrEnable({ id, enabled, groups, max_jobs, revision }: WorkerView) {
  const path = resource("servers", id);
  return enabled ? (
    <Confirm
      label="Drain"
      title={`Drain ${id}?`}
      done="Drain requested"
      onSubmit={() => request("POST", `${path}/drain`)}
    >
      The worker gets no new jobs. It finishes the running ones and exits.
    </Confirm>
  ) : (
    <Confirm
      label="Enable"
      title={`Enable ${id}?`}
      done="Worker enabled"
      onSubmit={() => request("PUT", path, { groups, max_jobs, revision, enabled: true })}
    >
      The worker gets jobs again once it is running.
    </Confirm>
  );
}

const WORKER_ACTIONS: Column<WorkerView> = {
  title: "Actions",
  kind: "buttons",
  cell: (worker) => (
    <>
      <WorkerEventsButton worker={worker} />
      <DrainOrEnable {...worker} />
      {isIdle(worker) && (
        <Confirm
          label="Remove"
          title={`Remove ${worker.id}?`}
          done="Worker removed"
          onSubmit={() => request("DELETE", resource("servers", worker.id))}
        >
          Its groups and other settings are deleted. If it starts again, it registers as a new,
          enabled worker.
        </Confirm>
      )}
    </>
  ),
};

function Summary({ cluster }: { cluster: Cluster }) {
  const { nodes, leader, problems = [] } = cluster;
  const reachable = nodes.filter((node) => node.role !== "unreachable").length;
  const warnings = [
    ...[...problems, ...cluster.warnings].map(({ detail }) => detail),
    ...(cluster.network?.peers.flatMap(({ warning }) => warning ?? []) ?? []),
  ];
  const health = reachable === nodes.length && problems.length === 0 ? "Healthy" : "Degraded";
  return (
    <>
      {warnings.map((text) => (
        <p key={text} class="notice warn">
          {text}
        </p>
      ))}
      <div class="tiles">
        <Tile label="Quorum" value={cluster.has_quorum ? health : "Lost"}>
          as seen by node {cluster.node}
        </Tile>
        <Tile label="Leader" value={leader ? `Node ${leader}` : "None"}>
          term {number(cluster.term)}
        </Tile>
        <Tile label="Reachable nodes" value={`${reachable} of ${nodes.length}`} />
        <Tile label="State format" value={cluster.format} />
      </div>
    </>
  );
}

export function ClusterView() {
  const admin = useIsAdmin();
  const cluster = usePoll<Cluster>("cluster");
  return (
    <>
      <PageHeader title="Cluster and workers" />
      <LoadState {...cluster} />
      {cluster.data && (
        <>
          <Summary cluster={cluster.data} />
          <Card title="Nodes">
            <Table
              rows={cluster.data.nodes}
              rowKey={byId}
              columns={[...NODE_COLUMNS, admin && NODE_ACTIONS]}
            />
          </Card>
          <LeaderChanges changes={cluster.data.leader_changes} />
        </>
      )}
      <Card title="Workers">
        <PagedTable
          path="servers"
          rowKey={byId}
          columns={[...WORKER_COLUMNS, admin && WORKER_ACTIONS]}
          empty={
            <Empty title="No workers yet" command="fermata worker --server worker-1 -- ./run-job">
              Start a worker to run jobs:
            </Empty>
          }
        />
      </Card>
    </>
  );
}
