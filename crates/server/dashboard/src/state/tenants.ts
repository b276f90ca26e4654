// A quota can have a million tenants, so its table merges a few bounded lists.
import { cursorBefore, get, type Query, resource, withQuery } from "../api/http";
import type { LimitOverride, Page, TenantUsage } from "../api/types";
import { amountOf } from "../rates";
import { useLastLoaded, usePoll } from "./poll";
import type { RecentUsage } from "./quota";

const BY_NAME_MAX = 200;
const BY_BACKLOG_MAX = 50;
const ROWS_MAX = 10;

export interface TenantRow {
  tenant: string;
  /** Its recent use of the scarcest rate. Absent if the history does not list it. */
  amount?: number;
  /** Absent while it has no unfinished work, open window, pause or plan. */
  live?: TenantUsage;
  overrides: LimitOverride[];
}

const list = (quota: string, query: Query) =>
  get<Page<TenantUsage>>(withQuery(`${resource("quotas", quota)}/tenants`, query));

async function loadActive(quota: string, prefix: string) {
  const { items, after } = await list(quota, { limit: BY_NAME_MAX, after: cursorBefore(prefix) });
  if (!after?.startsWith(prefix)) return { items, partial: false };
  const waiting = await list(quota, { limit: BY_BACKLOG_MAX, sort: "backlog" });
  return { items: [...items, ...waiting.items], partial: true };
}

async function lookUp(quota: string, tenants: string[]) {
  const pages = tenants.map((tenant) => list(quota, { limit: 1, after: cursorBefore(tenant) }));
  return (await Promise.all(pages)).flatMap((page) => page.items);
}

/** The plan of a tenant, or null. The list has every tenant with a plan, even an idle one. */
export const loadPlan = async (quota: string, tenant: string) =>
  (await lookUp(quota, [tenant])).find((usage) => usage.tenant === tenant)?.plan ?? null;

function rank(active: TenantUsage[], overrides: LimitOverride[], recent?: RecentUsage) {
  const rows = new Map<string, TenantRow>();
  function row(tenant: string) {
    if (!rows.has(tenant)) rows.set(tenant, { tenant, overrides: [] });
    return rows.get(tenant)!;
  }
  for (const live of active) row(live.tenant).live = live;
  for (const override of overrides)
    if (override.tenant) row(override.tenant).overrides.push(override);
  for (const counts of recent?.history.tenants ?? []) {
    row(counts.tenant).amount = amountOf(counts, recent?.rate?.unit);
  }
  return [...rows.values()].sort(
    (a, b) =>
      // A paused tenant uses nothing, and would sink to the last page.
      Number(Boolean(b.live?.backoff_until)) - Number(Boolean(a.live?.backoff_until)) ||
      (b.amount ?? 0) - (a.amount ?? 0) ||
      (b.live?.queued ?? 0) - (a.live?.queued ?? 0) ||
      a.tenant.localeCompare(b.tenant),
  );
}

/** One page of the tenants whose names start with `prefix`, the largest user first. */
export function useTenants(
  quota: string,
  selection: { prefix: string; page: number },
  overrides: LimitOverride[],
  recent?: RecentUsage,
) {
  const { prefix } = selection;
  const state = usePoll(`${quota} ${prefix}`, () => loadActive(quota, prefix));
  const { items = [], partial } = state.data ?? {};
  const ranked = rank(items, overrides, recent).filter(({ tenant }) => tenant.startsWith(prefix));
  const pages = Math.ceil(ranked.length / ROWS_MAX);
  const page = Math.max(0, Math.min(selection.page, pages - 1));
  const rows = ranked.slice(page * ROWS_MAX, (page + 1) * ROWS_MAX);
  const missing = partial ? rows.filter((row) => !row.live).map((row) => row.tenant) : [];
  const key = missing.length ? JSON.stringify(missing.toSorted()) : undefined;
  const found = useLastLoaded(usePoll(key, () => lookUp(quota, missing), 5000).data);
  if (partial) for (const row of rows) row.live ??= found?.find((it) => it.tenant === row.tenant);
  return { state, rows, page, pages, partial };
}
