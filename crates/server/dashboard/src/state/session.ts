import { get } from "../api/http";
import type { EventDefinition, Job, Session } from "../api/types";
import { eventPool, keyOfPool, parseQuotaBucket, quotaPool, sharedBucket } from "../ids";
import { createStore } from "./store";

export const session = createStore<Session | undefined>(undefined);

export async function refreshSession() {
  session.set(await get<Session>("session"));
}

export const useIsAdmin = () => session.use()?.role === "admin";

export const useCanRetry = () => ["admin", "submitter"].includes(session.use()?.role ?? "");

/** Cluster-wide counts are denied to a key that reads only its own work. */
export const useReadsAll = () => readsAll(session.use()?.read);

export const readsAll = (read?: string) => (read ?? "all") === "all";

export function useCanSetLimits() {
  const { role, limits } = session.use() ?? {};
  return role === "admin" || (role === "submitter" && Boolean(limits));
}

/** A bound key may back off only the events and keys that it lists. */
export function useCanBackOff(pool: string) {
  const { role, events = [], capacity_keys = [], backoff_max_s } = session.use() ?? {};
  const listed = [
    ...events.map(eventPool),
    ...capacity_keys.flatMap((key) => [quotaPool(key), sharedBucket(key)]),
  ];
  const quota = parseQuotaBucket(pool)?.quota;
  const covered = !listed.length || listed.includes(quota ? quotaPool(quota) : pool);
  // A key with a maximum may back off its own quotas without the `limits` right.
  const bounded =
    role === "submitter" && backoff_max_s != null && capacity_keys.map(quotaPool).includes(pool);
  return ((useCanSetLimits() && covered) || bounded) && backoff_max_s !== 0;
}

function isBoundTo(event: string | null | undefined, capacityKey: unknown) {
  const { events = [], capacity_keys = [] } = session.get() ?? {};
  if (!events.length && !capacity_keys.length) return true;
  return events.some((id) => id === event) || capacity_keys.some((key) => key === capacityKey);
}

export function useCanSubmit({ id, quota, category, limits }: EventDefinition) {
  const { role, targets, capacity_keys = [] } = session.use() ?? {};
  if (role !== "submitter") return role === "admin";
  // Without targets, a key submits only what the caller runs, and the dashboard runs nothing.
  if (targets?.length === 0) return false;
  const limit = limits.find((it) => it.type === "job" && it.enabled);
  // The server decides about a capacity key that the event may inherit from its category.
  const mayInherit = !quota && !limit && Boolean(category) && capacity_keys.length > 0;
  return mayInherit || isBoundTo(id, quota ?? limit?.cap_key);
}

/** Whether the key may cancel or rerun a job. */
export function ownsJob(job: Job) {
  const { role, owner, read } = session.get() ?? {};
  if (role !== "submitter") return role === "admin";
  if (!readsAll(read)) return true;
  return job.owner ? job.owner === owner : isBoundTo(job.event, keyOfPool(job.pool));
}
