import { withQuery } from "../api/http";
import type { Pool, Topics } from "../api/stream-types";
import { Chart, type Series } from "../components/chart";
import { DialogButton } from "../components/dialog";
import { Card, Empty, LoadState, PageHeader, Tile } from "../components/layout";
import { PoolStatus, WaitBadge } from "../components/pool-status";
import { byId, Table } from "../components/table";
import { Ago, Costs, Countdown, JobState, Link, Ratio, WindowLink } from "../components/values";
import { BackoffButtons } from "../dialogs/backoff";
import { OverrideDialog } from "../dialogs/override";
import { ResetDialog } from "../dialogs/reset";
import { noRate, number, per, words } from "../format";
import { isBucket, parseQuotaBucket } from "../ids";
import { href } from "../state/route";
import { useIsAdmin } from "../state/session";
import { useStream } from "../state/stream";

const JOBS_MAX = 25;

function Summary({ pool }: { pool: Pool }) {
  const { window, limits, unit, period } = pool;
  const rate = window ?? limits.rate;
  return (
    <>
      <div>
        <PoolStatus pool={pool} />
      </div>
      <div class="tiles">
        <Tile
          label="Usage"
          value={
            rate && (
              <Ratio
                value={window?.used ?? 0}
                max={window?.max ?? limits.rate?.burst ?? limits.rate?.count}
                unit={unit}
              />
            )
          }
        >
          {rate
            ? `${words(rate.style)}, ${limits.rate?.burst ? number(limits.rate.count) : ""} ${per(rate.window_s, period)}`
            : noRate(pool.id)}
        </Tile>
        <Tile label="Expires in" value={<Countdown at={window?.expires_at} />}>
          {window ? "until the full allowance is back" : "No open window"}
        </Tile>
        <Tile
          label="Running"
          value={isBucket(pool.id) ? undefined : <Ratio value={pool.running} max={limits.amount} />}
        />
        <Tile label="Queued" value={<Ratio value={pool.queued} max={limits.queue} />}>
          {number(pool.delayed)} delayed
        </Tile>
      </div>
    </>
  );
}

function Charts({ history, row }: Topics["pool"]) {
  const series: Series[] = [
    { label: "Starts per second", values: history.starts, tone: "good", shape: "bars" },
    { label: "Limit", values: history.max, tone: "bad", shape: "limit" },
  ];
  const rate = row?.window ?? row?.limits.rate;
  const counted = row?.unit ?? (rate?.style === "token_bucket" && "tokens");
  // One sample per second says nothing about a one-second window.
  if (rate?.window_s !== 1) {
    series.unshift({
      label: counted ? `${words(counted)} used` : "Used in window",
      values: history.used,
      tone: "info",
      shape: "area",
    });
  }
  return (
    <div class="columns">
      <Card title="Usage against the limit" aside="Up to 5 minutes">
        <Chart label="Chart of usage against the limit" times={history.at_s} series={series} />
      </Card>
      <Card title="Backlog">
        <Chart
          label="Chart of queued and running jobs"
          times={history.at_s}
          series={[
            { label: "Queued", values: history.queued, tone: "warn", shape: "area" },
            { label: "Running", values: history.running, tone: "info", shape: "area" },
          ]}
        />
      </Card>
    </div>
  );
}

function Tenants({ tenant_queues: queues = [], row }: Topics["pool"]) {
  if (!queues.length) return null;
  const total = row?.tenants ?? 0;
  return (
    <Card
      title="Tenants"
      aside={total > queues.length && `First ${queues.length} of ${number(total)}`}
    >
      <Table
        rows={queues}
        rowKey={(queue) => queue.tenant}
        columns={[
          { title: "Tenant", cell: (queue) => queue.tenant },
          { title: "Queued", kind: "numeric", cell: (queue) => number(queue.waiting) },
          { title: "Next job", cell: (queue) => <Link to="jobs" id={queue.head} /> },
          {
            title: "Status",
            kind: "wide",
            cell: ({ waits_for, waits_for_tenant_slot }) => (
              <>
                <WaitBadge waits_for={waits_for} waits_for_tenant_slot={waits_for_tenant_slot} />
                {waits_for?.gate === "rate" && (
                  <span>
                    {" "}
                    by <WindowLink id={waits_for.id} />
                  </span>
                )}
              </>
            ),
          },
        ]}
      />
    </Card>
  );
}

function Jobs({ queue, running, row }: Topics["pool"]) {
  const shown = (total = 0) => total > JOBS_MAX && `First ${JOBS_MAX} of ${number(total)}`;
  return (
    <div class="columns">
      <Card title="Queue" aside={shown(row?.queued)}>
        <Table
          rows={queue}
          rowKey={byId}
          empty={<Empty title="No queued jobs">Jobs wait here when a limit blocks them.</Empty>}
          columns={[
            { title: "Job", cell: (job) => <Link to="jobs" id={job.id} /> },
            { title: "Tenant", optional: true, cell: (job) => job.tenant },
            { title: "Cost", optional: true, cell: ({ cost }) => cost && <Costs cost={cost} /> },
            // Tenants take turns, so their jobs have no fixed position in the pool.
            !row?.tenants && { title: "Position", kind: "numeric", cell: (_, index) => index + 1 },
            { title: "Priority", kind: "numeric", cell: (job) => job.priority },
            { title: "Launched", kind: "numeric", cell: (job) => <Ago at={job.launched_at} /> },
          ]}
        />
      </Card>
      <Card title="Running jobs" aside={shown(row?.running)}>
        <Table
          rows={running}
          rowKey={byId}
          empty={<Empty title="No running jobs">Jobs appear here when they start.</Empty>}
          columns={[
            { title: "Job", cell: (job) => <Link to="jobs" id={job.id} /> },
            { title: "Tenant", optional: true, cell: (job) => job.tenant },
            { title: "State", cell: (job) => <JobState job={job} /> },
            { title: "Server", cell: (job) => job.server ?? "Caller" },
            { title: "Started", kind: "numeric", cell: (job) => <Ago at={job.started_at} /> },
          ]}
        />
      </Card>
    </div>
  );
}

export function PoolView({ id }: { id: string }) {
  const admin = useIsAdmin();
  const { pool } = useStream(["pool"], { pool: id, limit: JOBS_MAX });
  const bucket = parseQuotaBucket(id);
  const quota = pool?.row?.quota ?? bucket?.quota;
  return (
    <>
      <PageHeader title={id} parent="pools">
        {quota && (
          <a class="button" href={href("quotas", quota)}>
            Quota
          </a>
        )}
        {!isBucket(id) && (
          <a class="button" href={withQuery("#/jobs", { pool: id })}>
            All jobs
          </a>
        )}
        {admin && pool?.row?.window && (
          <DialogButton label="Reset">
            <ResetDialog pool={pool.row} />
          </DialogButton>
        )}
        {admin && pool && (
          <DialogButton label="Override">
            <OverrideDialog id={id} current={pool.row?.override} />
          </DialogButton>
        )}
        {pool && <BackoffButtons id={id} until={pool.row?.backoff_until} />}
      </PageHeader>
      <LoadState data={pool} />
      {pool && (
        <>
          {pool.row ? (
            <Summary pool={pool.row} />
          ) : bucket?.tenant ? (
            <p class="notice info">The quota's page shows the usage of its tenants.</p>
          ) : (
            <p class="notice info">
              This pool has no window, jobs, override or backoff now.{" "}
              <a href="#/events">Launch an event</a> that uses it.
            </p>
          )}
          <Charts {...pool} />
          <Tenants {...pool} />
          {isBucket(id) ? (
            <Card title="Waiting pools">
              <Table
                rows={pool.blocked_pools}
                rowKey={(name) => name}
                columns={[{ title: "Pool", cell: (name) => <Link to="pools" id={name} /> }]}
                empty={
                  <Empty title="No waiting pools">
                    Pools appear here when this rate blocks them.
                  </Empty>
                }
              />
            </Card>
          ) : (
            <Jobs {...pool} />
          )}
        </>
      )}
    </>
  );
}
