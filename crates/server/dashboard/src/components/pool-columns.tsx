import type { Pool } from "../api/stream-types";
import type { LimitOverride } from "../api/types";
import { CreditReason, spentOf } from "../dialogs/credit";
import { OverrideDialog } from "../dialogs/override";
import { ResumeReason } from "../dialogs/pause";
import { ResetDialog } from "../dialogs/reset";
import { noRate, per, plural, words } from "../format";
import { isBucket } from "../ids";
import { href } from "../state/route";
import { DialogButton } from "./dialog";
import { EventName } from "./event-name";
import { FlowLines } from "./flow";
import { OverrideText } from "./limit-override";
import { PoolStatus } from "./pool-status";
import type { Column } from "./table";
import { Countdown, Ratio, Usage, WindowLink } from "./values";

const EVENTS_MAX = 3;

function Events({ id, quota, event, events = event ? [event] : [], more_events }: Pool) {
  if (!events.length) return <span class="muted">–</span>;
  const hidden = events.length - EVENTS_MAX;
  return (
    <>
      {events.slice(0, EVENTS_MAX).map((name) => (
        <div key={name}>
          <EventName id={name} />
        </div>
      ))}
      {hidden > 0 && (
        <small>
          <a href={quota ? "#/events" : href("pools", id)}>
            and {more_events ? "others" : `${hidden} more`}
          </a>
        </small>
      )}
    </>
  );
}

export interface PoolRow extends Pool {
  /** The bucket that the pool waits for. Its rate is shown instead of the pool's own. */
  blocker?: Pool;
  /** Those of a quota. */
  limitOverrides?: LimitOverride[];
}

export function withBlockers(rows: Pool[]): PoolRow[] {
  return rows.map((pool) => {
    const id = pool.waits_for?.gate === "rate" && pool.waits_for.id;
    return { ...pool, blocker: rows.find((row) => row.id === id && row !== pool) };
  });
}

export const POOL_COLUMNS: Column<PoolRow>[] = [
  {
    title: "Pool or key",
    sort: "id",
    cell: ({ id, quota }) => (
      <>
        <WindowLink id={id} quota={quota} />
        {quota && <small>Quota</small>}
      </>
    ),
  },
  { title: "Event", sort: "event", cell: (pool) => <Events {...pool} /> },
  {
    title: "Usage",
    sort: "usage",
    cell(pool) {
      const {
        id,
        unit,
        window,
        limits: { rate },
      } = pool.blocker ?? pool;
      const max = window?.max ?? rate?.burst ?? rate?.count;
      return max == null ? (
        <span class="muted">{noRate(id)}</span>
      ) : (
        <Usage label="Usage" value={window?.used ?? 0} max={max} unit={unit} />
      );
    },
  },
  {
    title: "Window",
    sort: "window",
    cell(pool) {
      const { window, limits, period } = pool.blocker ?? pool;
      const rate = window ?? limits.rate;
      return rate ? (
        <span>
          {words(per(rate.window_s, period))}
          {!period && <small>{words(rate.style)}</small>}
        </span>
      ) : (
        "–"
      );
    },
  },
  {
    title: "Expires in",
    sort: "expires",
    kind: "numeric",
    cell: (pool) => <Countdown at={(pool.blocker ?? pool).window?.expires_at} />,
  },
  {
    title: "Running",
    sort: "running",
    kind: "numeric",
    cell: (pool) =>
      isBucket(pool.id) ? "–" : <Ratio value={pool.running} max={pool.limits.amount} />,
  },
  {
    title: "Queued",
    sort: "queued",
    kind: "numeric",
    cell: ({ queued, tenants }) => (
      <>
        <Ratio value={queued} />
        {tenants && <small>{plural(tenants, "tenant")}</small>}
      </>
    ),
  },
  {
    title: "Drains in",
    optional: true,
    cell: ({ flow }) => flow?.drain && <FlowLines flow={flow} />,
  },
  {
    title: "Status",
    sort: "status",
    kind: "wide",
    cell: (pool) => (
      <>
        <PoolStatus pool={pool} />
        {pool.limitOverrides?.map((override, index) => (
          <small key={index}>
            Override: <OverrideText override={override} />
          </small>
        ))}
      </>
    ),
  },
];

function Actions(pool: Pool) {
  // The pause of one event or tenant leaves the pool in another state.
  const holds = pool.condition.reasons?.filter(({ state }) => state === "paused");
  const pause = holds?.find(({ code }) => code === "pause");
  // Neither a reset nor an override lifts a pause.
  if (pause) return <ResumeReason reason={pause} />;
  const noSlots = pool.limits.amount === 0 && holds?.find(({ code }) => code === "override");
  return (
    <>
      {noSlots && <ResumeReason reason={noSlots} />}
      <CreditReason reason={spentOf(pool.condition)} />
      {pool.window && (
        <DialogButton label="Reset">
          <ResetDialog pool={pool} />
        </DialogButton>
      )}
      <DialogButton label="Override">
        <OverrideDialog id={pool.id} current={pool.override} />
      </DialogButton>
    </>
  );
}

export const POOL_ACTIONS: Column<Pool> = {
  title: "Actions",
  kind: "buttons",
  cell: (pool) => <Actions {...pool} />,
};
