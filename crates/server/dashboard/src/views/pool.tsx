import { resource, withQuery } from "../api/http";
import type { Pool, Topics } from "../api/stream-types";
import type { Impact, Job, StoredQuota } from "../api/types";
import { DialogButton } from "../components/dialog";
import { EventBacklog } from "../components/event-backlog";
import { FlowTiles, QueuedTile } from "../components/flow";
import { History } from "../components/history";
import { JobProgress } from "../components/job-progress";
import { Card, Empty, LoadState, PageHeader, Tile } from "../components/layout";
import { PoolStatus } from "../components/pool-status";
import { byId, Table } from "../components/table";
import { TenantQueues } from "../components/tenant-queues";
import {
  Ago,
  Costs,
  Countdown,
  JobLink,
  JobState,
  Link,
  Ratio,
  TenantLink,
  UnitNote,
  WindowLink,
} from "../components/values";
import { Warnings } from "../components/warnings";
import { BackoffButtons } from "../dialogs/backoff";
import { OverrideDialog } from "../dialogs/override";
import { PauseButtons } from "../dialogs/pause";
import { ResetDialog } from "../dialogs/reset";
import { figure, nameWindow, noRate, number, per, words } from "../format";
import { isBucket, parseQuotaBucket } from "../ids";
import { monthStartsOn } from "../rates";
import { useImpact } from "../state/impact";
import { usePoll } from "../state/poll";
import { useActiveJobs } from "../state/progress";
import { href, scopeOf } from "../state/route";
import { useIsAdmin } from "../state/session";
import { useBlocker, useStream } from "../state/stream";

const JOBS_MAX = 25;

function Summary({ pool, blocker }: { pool: Pool; blocker?: Pool | null }) {
  const { window, limits, unit, period } = blocker ?? pool;
  const rate = window ?? limits.rate;
  const event = pool.pause?.event;
  return (
    <div class="tiles">
      <Tile
        label={blocker ? `Usage of ${nameWindow(blocker.id)}` : "Usage"}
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
          ? `${words(rate.style)}, ${limits.rate?.burst ? figure(limits.rate.count, unit) : ""} ${per(rate.window_s, period)}`
          : noRate(pool.id)}
        <UnitNote unit={unit} />
      </Tile>
      <Tile label="Expires in" value={<Countdown at={window?.expires_at} />}>
        {window ? "until the full allowance is back" : "No open window"}
      </Tile>
      <Tile
        label="Running"
        value={
          isBucket(pool.id) ? undefined : <Ratio value={pool.running} max={pool.limits.amount} />
        }
      />
      <QueuedTile
        scope={isBucket(pool.id) ? undefined : event ? { event } : scopeOf(pool)}
        queued={pool.queued}
        max={pool.limits.queue}
      >
        {number(pool.delayed)} delayed
      </QueuedTile>
      <FlowTiles
        scope={scopeOf(pool)}
        flow={pool.flow}
        queued={pool.queued}
        failures={pool.recent_failures}
      />
    </div>
  );
}

function Events({ row, impact }: { row?: Pool | null; impact?: Impact }) {
  // Definitions cover idle events, and the row covers jobs that brought their own limits.
  const events = [...new Set([...(impact?.events ?? []), ...(row?.events ?? [])])].sort();
  return events.length ? (
    <p class="actions">
      <span class="muted">{events.length > 1 ? "Events" : "Event"}</span>
      {events.map((id) => (
        <Link key={id} to="events" id={id} />
      ))}
      {(impact ?? row)?.more_events && <span class="muted">and others</span>}
    </p>
  ) : null;
}

function Overview({
  id,
  pool,
  blocker,
  impact,
}: {
  id: string;
  pool: Topics["pool"];
  blocker?: Pool | null;
  impact?: Impact;
}) {
  const { row } = pool;
  if (!row && parseQuotaBucket(id)?.tenant) {
    return <p class="notice info">The quota's page shows the usage of its tenants.</p>;
  }
  return (
    <>
      <div class="page-header">
        <div>{row && <PoolStatus pool={row} />}</div>
        <Events row={row} impact={impact} />
      </div>
      {row?.override && <Warnings messages={impact?.warnings} />}
      {row ? (
        <Summary pool={row} blocker={blocker} />
      ) : (
        <p class="notice info">
          This pool has no window, jobs, override, pause or backoff now.{" "}
          <a href="#/events">Submit a job</a> that uses it.
        </p>
      )}
    </>
  );
}

function Jobs({ queue, running, row }: Topics["pool"]) {
  const active = useActiveJobs(running.length > 0 && { pool: row?.id, limit: JOBS_MAX });
  const tenantOf = ({ tenant }: Pick<Job, "tenant">) =>
    tenant && <TenantLink quota={row?.quota} tenant={tenant} />;
  const shown = (total = 0) => total > JOBS_MAX && `First ${JOBS_MAX} of ${number(total)}`;
  return (
    <div class="columns">
      <Card title="Queue" aside={shown(row?.queued)}>
        <Table
          rows={queue}
          rowKey={byId}
          empty={<Empty title="No queued jobs">Jobs wait here when a limit blocks them.</Empty>}
          columns={[
            { title: "Job", cell: (job) => <JobLink id={job.id} /> },
            { title: "Tenant", optional: true, cell: tenantOf },
            { title: "Cost", optional: true, cell: ({ cost }) => cost && <Costs cost={cost} /> },
            // Tenants take turns, so their jobs have no fixed position in the pool.
            !row?.tenants && { title: "Position", kind: "numeric", cell: (_, index) => index + 1 },
            { title: "Priority", kind: "numeric", cell: (job) => job.priority },
            { title: "Submitted", kind: "numeric", cell: (job) => <Ago at={job.launched_at} /> },
          ]}
        />
      </Card>
      <Card title="Running jobs" aside={shown(row?.running)}>
        <Table
          rows={running}
          rowKey={byId}
          empty={<Empty title="No running jobs">Jobs appear here when they start.</Empty>}
          columns={[
            { title: "Job", cell: (job) => <JobLink id={job.id} /> },
            { title: "Tenant", optional: true, cell: tenantOf },
            { title: "State", cell: (job) => <JobState job={job} /> },
            {
              title: "Progress",
              optional: true,
              cell: ({ id }) => {
                const progress = active.find((job) => job.id === id)?.progress;
                return progress && <JobProgress progress={progress} />;
              },
            },
            { title: "Worker", cell: (job) => job.server ?? "Caller" },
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
  const blocker = useBlocker(pool?.row);
  const impact = useImpact(id, pool?.row?.override);
  const quota = pool?.row?.quota ?? impact?.quota ?? parseQuotaBucket(id)?.quota;
  // The pause of an event holds its jobs in other pools too, and the row counts them.
  const pausedEvent = pool?.row?.pause?.event;
  const definition = usePoll<StoredQuota>(
    pool?.row?.quota && resource("quotas", pool.row.quota),
  ).data;
  return (
    <>
      <PageHeader title={nameWindow(id, quota)} parent="pools">
        {quota && (
          <a class="button" href={href("quotas", quota)}>
            Quota
          </a>
        )}
        {!isBucket(id) && (
          <a
            class="button"
            href={withQuery(
              "#/jobs",
              pausedEvent ? { event: pausedEvent } : scopeOf({ id, quota }),
            )}
          >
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
        {/* A quota is paused on its own page. */}
        {pool && !quota && <PauseButtons id={id} paused={Boolean(pool.row?.pause)} />}
        {pool && (
          <BackoffButtons id={id} name={nameWindow(id, quota)} until={pool.row?.backoff_until} />
        )}
      </PageHeader>
      <LoadState data={pool} />
      {pool && (
        <>
          <Overview id={id} pool={pool} blocker={blocker?.row} impact={impact} />
          <TenantQueues {...pool} />
          <History
            id={id}
            live={pool}
            blocker={blocker}
            initial="live"
            isQuota={Boolean(quota)}
            startsOn={monthStartsOn(definition)}
          />
          {isBucket(id) ? (
            <Card title="Waiting pools">
              <Table
                rows={pool.blocked_pools}
                rowKey={(name) => name}
                columns={[
                  { title: "Pool", cell: (name) => <WindowLink id={name} quota={quota} /> },
                ]}
                empty={
                  <Empty title="No waiting pools">
                    Pools appear here when this rate blocks them.
                  </Empty>
                }
              />
            </Card>
          ) : pausedEvent ? (
            <EventBacklog event={pausedEvent} />
          ) : (
            <Jobs {...pool} />
          )}
        </>
      )}
    </>
  );
}
