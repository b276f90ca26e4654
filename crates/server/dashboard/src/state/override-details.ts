// The list of overrides has only window IDs and numbers. This finds out what they mean.
import { get, resource } from "../api/http";
import type { Impact, LimitOverride, QuotaOverrides, Schemas, StoredQuota } from "../api/types";
import { parseQuotaBucket, rateKey } from "../ids";
import { meteredRates } from "../rates";
import { impactPath } from "./impact";
import { useLastLoaded, usePoll } from "./poll";
import { overridesPath } from "./quota";
import { useReadsAll } from "./session";

type Entry = Schemas["OverrideView"];

/** `limits` is empty unless the override is on a limit of a quota. */
export type DetailedOverride = Entry & { impact?: Impact; limits?: LimitOverride[] };

function isOn(id: string, quota: StoredQuota, { rate, tenant }: LimitOverride) {
  if (!rate) return id === quota.pool;
  const key = rateKey(rate);
  if (!tenant)
    return meteredRates(quota).some((it) => rateKey(it.rate) === key && it.usage.window === id);
  const bucket = parseQuotaBucket(id);
  return bucket?.quota === quota.name && bucket.rate === key && bucket.tenant === tenant;
}

async function loadLimits(name: string) {
  const quota = await get<StoredQuota>(resource("quotas", name));
  const { items } = await get<QuotaOverrides>(overridesPath(name));
  return items.map((limit) => ({ quota, limit }));
}

async function load(entries: Entry[]) {
  // An override without details is still listed, for example that of a deleted quota.
  const impacts = await Promise.all(
    entries.map(({ id, override }) => get<Impact>(impactPath(id, override)).catch(() => undefined)),
  );
  const quotas = [...new Set(impacts.flatMap((impact) => impact?.quota ?? []))];
  const limits = (await Promise.all(quotas.map((name) => loadLimits(name).catch(() => [])))).flat();
  return entries.map(({ id }, index) => ({
    id,
    impact: impacts[index],
    limits: limits.filter(({ quota, limit }) => isOn(id, quota, limit)).map(({ limit }) => limit),
  }));
}

export function useOverrideDetails(entries: Entry[] = []): DetailedOverride[] {
  const key = useReadsAll() ? JSON.stringify(entries) : undefined;
  const details = useLastLoaded(usePoll(key, () => load(entries), 15_000).data);
  return entries.map((entry) => ({ ...entry, ...details?.find(({ id }) => id === entry.id) }));
}
