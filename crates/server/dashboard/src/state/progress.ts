import { type Query, withQuery } from "../api/http";
import type { Job, Page } from "../api/types";
import { useLastLoaded, usePoll } from "./poll";

/** Adds progress to the stream's jobs, which lack it because only the leader knows it. */
export function useProgress(jobs: Job[], filter: Query) {
  const running = jobs.filter(({ state, executor }) => state === "active" && executor !== "caller");
  const after = Math.min(...running.map(({ launch_number }) => launch_number)) - 1;
  const query = { ...filter, state: "active", after, limit: jobs.length };
  const { data } = usePoll<Page<Job>>(running.length ? withQuery("jobs", query) : undefined);
  const polled = useLastLoaded(data)?.items ?? [];
  return jobs.map((job) => {
    const current = polled.find(({ id, attempt }) => id === job.id && attempt === job.attempt);
    return job.state === "active" && current ? { ...job, progress: current.progress } : job;
  });
}
