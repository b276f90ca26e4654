import { request } from "../api/http";
import { Confirm, DialogButton } from "../components/dialog";
import { Card, LoadState, Tile } from "../components/layout";
import { Bar, Time, type Tone } from "../components/values";
import { ResetAllDialog } from "../dialogs/reset";
import { number, words } from "../format";
import { useIsAdmin } from "../state/session";
import { useStream } from "../state/stream";

type Counter = [label: string, count: number, tone: Tone];

/** The server may send further causes. */
const REFUND_CAUSES: Record<string, string> = {
  takeover: "Change of leader",
  start_timeout: "Start timeout",
  server_offline: "Worker offline",
  server_draining: "Worker draining",
  server_busy: "Worker busy",
  ended: "Ended while starting",
};

const sum = (counters: Counter[]) => counters.reduce((total, [, count]) => total + count, 0);

function Breakdown({ title, counters }: { title: string; counters: Counter[] }) {
  return (
    <Card title={title}>
      <div class="body stack">
        {counters.map(([label, count, tone]) => (
          <div class="counter" key={label}>
            <span>{label}</span>
            <b>{number(count)}</b>
            <Bar label={label} value={count} max={sum(counters) || 1} tone={tone} />
          </div>
        ))}
      </div>
    </Card>
  );
}

export function StatisticsView() {
  const admin = useIsAdmin();
  const { stats } = useStream(["stats"]);
  if (!stats) return <LoadState />;
  const aborted = Object.entries(stats.aborted)
    .filter(([, count]) => count)
    .map(([reason, count]): Counter => [`Aborted: ${words(reason).toLowerCase()}`, count, "warn"]);
  const refunded = Object.entries(stats.refunded ?? {})
    .filter(([, count]) => count)
    .map(([cause, count]): Counter => [REFUND_CAUSES[cause] ?? words(cause), count, "info"]);
  return (
    <>
      <div class="tiles">
        <Tile label="Submitted" value={stats.launched}>
          {number(stats.queued_by_rate)} queued by a rate
        </Tile>
        <Tile label="Started" value={stats.started}>
          {number(stats.put_back)} requeued
          {stats.refunded && ` · ${number(sum(refunded))} refunded`}
        </Tile>
        <Tile label="Completed" value={stats.succeeded + stats.failed}>
          {number(stats.failed)} failed
        </Tile>
        <Tile label="Aborted" value={sum(aborted)} />
      </div>
      <div class="columns">
        <Breakdown
          title="Job outcomes"
          counters={[
            ["Succeeded", stats.succeeded, "good"],
            ["Failed", stats.failed, "warn"],
            ...aborted,
          ]}
        />
        <Breakdown
          title="Rate limit decisions"
          counters={[
            ["Allowed", stats.rates.acquired, "good"],
            ["Throttled", stats.rates.throttled, "warn"],
            ["Skipped", stats.rates.skipped, "warn"],
          ]}
        />
        {refunded.length > 0 && <Breakdown title="Refunded starts" counters={refunded} />}
      </div>
      <div class="page-header">
        <p class="muted">
          {Date.parse(stats.since) > 0 && (
            <>
              Counted since <Time at={stats.since} />
            </>
          )}
        </p>
        {admin && (
          <div class="actions">
            <Confirm
              label="Reset statistics"
              title="Reset the statistics?"
              done="Statistics reset"
              onSubmit={() => request("DELETE", "stats")}
            >
              The counters on this page restart at zero. Jobs and rate windows do not change.
            </Confirm>
            <DialogButton label="Reset all windows">
              <ResetAllDialog />
            </DialogButton>
          </div>
        )}
      </div>
    </>
  );
}
