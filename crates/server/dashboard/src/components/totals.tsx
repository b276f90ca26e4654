import { withQuery } from "../api/http";
import type { Topics } from "../api/stream-types";
import type { Stats } from "../api/types";
import { number } from "../format";
import { QueuedTile } from "./flow";
import { Tile } from "./layout";
import { Ratio } from "./values";

export function JobTiles({ jobs }: Partial<Stats>) {
  const running = jobs && jobs.active + jobs.starting;
  const list = running ? withQuery("#/jobs", { state: "active" }) : undefined;
  return (
    <>
      <Tile label="Running" value={jobs && <Ratio value={running ?? 0} href={list} />}>
        {number(jobs?.starting)} starting
      </Tile>
      <QueuedTile scope={{}} queued={jobs?.queued}>
        {number(jobs?.delayed)} delayed
      </QueuedTile>
    </>
  );
}

export function Totals({ pools, stats }: { pools?: Topics["pools"]; stats?: Stats }) {
  return (
    <div class="tiles">
      <Tile label="Active pools" value={pools?.total}>
        {number(pools?.critical)} critical
      </Tile>
      <JobTiles {...stats} />
      <Tile label="Started" value={stats?.started}>
        {number(stats?.rates.throttled)} throttled · {number(stats?.rates.skipped)} skipped
      </Tile>
    </div>
  );
}
