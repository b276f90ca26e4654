// The list of overrides has only window IDs. Those of a quota are matched with its limits.
import { get } from "../api/http";
import type { Impact, LimitOverride, Schemas } from "../api/types";
import { parseQuotaBucket } from "../ids";
import { impactPath } from "./impact";
import { useLastLoaded, usePoll } from "./poll";
import { useReadsAll } from "./session";
import { loadUsage } from "./tenants";

type Entry = Schemas["OverrideView"];

/** `quota` and `limits` are set if the override is on limits of a quota. */
export type DetailedOverride = Entry & {
  impact?: Impact;
  quota?: string;
  limits?: LimitOverride[];
};

async function describe({ id, override }: Entry) {
  const impact = await get<Impact>(impactPath(id, override));
  if (!impact.quota) return { id, impact };
  const usage = await loadUsage(impact.quota, parseQuotaBucket(id)?.tenant);
  const limits = usage.limits?.flatMap((limit) => (limit.window === id && limit.override) || []);
  return limits?.length ? { id, impact, quota: impact.quota, limits } : { id, impact };
}

export function useOverrideDetails(entries: Entry[] = []): DetailedOverride[] {
  const key = useReadsAll() ? JSON.stringify(entries) : undefined;
  // An override without details is still listed, for example that of a deleted quota.
  const load = () => Promise.all(entries.map((entry) => describe(entry).catch(() => entry)));
  const details = useLastLoaded(usePoll(key, load, 15_000).data);
  return entries.map((entry) => ({ ...details?.find(({ id }) => id === entry.id), ...entry }));
}
