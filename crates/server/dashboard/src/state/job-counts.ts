// The API counts jobs only for the whole cluster. Under a filter, the page counts a short list.
import { get, withQuery } from "../api/http";
import type { Job, Page, Stats } from "../api/types";
import { byPool } from "../ids";
import { usePoll } from "./poll";
import { useReadsAll } from "./session";

const LISTED_MAX = 200;

/** By state, and `all` and `failed`. A count that is not known is absent. */
type Counts = Record<string, number | undefined>;

/** The statistics do not split finished jobs into complete and aborted. */
async function countCluster(): Promise<Counts> {
  const { finished, ...unfinished } = (await get<Stats>("stats")).jobs;
  const all = Object.values(unfinished).reduce((sum, count) => sum + count, finished);
  return { ...unfinished, all };
}

async function countList(path: string, states: string[]): Promise<Counts | undefined> {
  const { items, after } = await get<Page<Job>>(path);
  if (after) return undefined;
  const inState = (state: string) => items.filter((job) => job.state === state).length;
  const failed = items.filter(({ result }) => result === "failed").length;
  return {
    ...Object.fromEntries(states.map((it) => [it, inState(it)])),
    failed,
    all: items.length,
  };
}

/** Counts nothing if `filter` is absent. */
export function useJobCounts(
  filter: Record<string, string | undefined> | undefined,
  states: string[],
) {
  const isWholeCluster = useReadsAll() && !Object.values(filter ?? {}).some(Boolean);
  async function load(path: string) {
    const totals = isWholeCluster ? await countCluster() : undefined;
    if ((totals?.all ?? 0) > LISTED_MAX) return totals;
    return (await countList(path, states)) ?? totals;
  }
  const { data, error } = usePoll(
    filter && withQuery("jobs", { ...byPool(filter), limit: LISTED_MAX }),
    load,
  );
  return error ? undefined : data;
}
