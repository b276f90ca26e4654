import type { Topics } from "../api/stream-types";
import type { Stats } from "../api/types";
import { number } from "../format";
import { QueuedTile } from "./flow";
import { Tile } from "./layout";

export function Totals({ pools, stats }: { pools?: Topics["pools"]; stats?: Stats }) {
  return (
    <div class="tiles">
      <Tile label="Active pools" value={pools?.total}>
        {number(pools?.critical)} critical
      </Tile>
      <Tile label="Running" value={stats && stats.jobs.active + stats.jobs.starting}>
        {number(stats?.jobs.starting)} starting
      </Tile>
      <QueuedTile scope={{}} queued={stats?.jobs.queued}>
        {number(stats?.jobs.delayed)} delayed
      </QueuedTile>
      <Tile label="Started" value={stats?.started}>
        {number(stats?.rates.throttled)} throttled · {number(stats?.rates.skipped)} skipped
      </Tile>
    </div>
  );
}
