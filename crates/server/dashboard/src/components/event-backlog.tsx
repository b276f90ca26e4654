import { withQuery } from "../api/http";
import type { Job, Page } from "../api/types";
import { usePoll } from "../state/poll";
import { JobTable } from "./job-table";
import { Card } from "./layout";

const ROWS_PER_STATE_MAX = 10;

function useJobsIn(event: string, state: string) {
  const query = { event, state, limit: ROWS_PER_STATE_MAX };
  const { data } = usePoll<Page<Job>>(withQuery("jobs", query));
  const more = data?.after && (
    <a key={state} href={withQuery("#/jobs", { event, state })}>
      All {state} jobs
    </a>
  );
  return { jobs: data?.items ?? [], more };
}

/** The first unfinished jobs of an event. */
export function EventBacklog({ event }: { event: string }) {
  const lists = [
    useJobsIn(event, "active"),
    useJobsIn(event, "queued"),
    useJobsIn(event, "delayed"),
  ];
  // The lists load apart, so a job that has just changed its state may be in two.
  const jobs = new Map(lists.flatMap(({ jobs }) => jobs).map((job) => [job.id, job]));
  return jobs.size ? (
    <div class="short jobs">
      <Card title="Running and waiting" aside={lists.map(({ more }) => more)}>
        <JobTable jobs={[...jobs.values()]} hasOneEvent />
      </Card>
    </div>
  ) : null;
}
