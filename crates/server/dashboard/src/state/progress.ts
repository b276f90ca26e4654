import { type Query, withQuery } from "../api/http";
import type { Job, Page } from "../api/types";
import { useLastLoaded, usePoll } from "./poll";

/** Polls the matching jobs that run. The stream lacks their progress, which only the leader knows. */
export function useActiveJobs(query: Query | false) {
  const path = query ? withQuery("jobs", { ...query, state: "active" }) : undefined;
  return useLastLoaded(usePoll<Page<Job>>(path).data)?.items ?? [];
}

/** Adds progress to a page of the stream's jobs. */
export function useProgress(jobs: Job[], filter: Query) {
  const running = jobs.filter(({ state, executor }) => state === "active" && executor !== "caller");
  const after = Math.min(...running.map(({ launch_number }) => launch_number)) - 1;
  const polled = useActiveJobs(running.length > 0 && { ...filter, after, limit: jobs.length });
  return jobs.map((job) => {
    const current = polled.find(({ id, attempt }) => id === job.id && attempt === job.attempt);
    return job.state === "active" && current ? { ...job, progress: current.progress } : job;
  });
}
