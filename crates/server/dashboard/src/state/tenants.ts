// A quota can have a million tenants, so its table merges a few bounded lists.
import { useRef } from "preact/hooks";
import { ApiError, get, type Query, resource, withQuery } from "../api/http";
import type { LimitOverride, Page, StoredQuota, TenantUsage } from "../api/types";
import { REDACTED } from "../ids";
import { amountOf } from "../rates";
import { useLastLoaded, usePoll } from "./poll";
import type { RecentUsage } from "./quota";

const BY_NAME_MAX = 200;
const BY_BACKLOG_MAX = 50;
const ROWS_MAX = 10;

export interface TenantRow {
  tenant: string;
  /** Its recent use of the scarcest rate. Absent if it is not among the largest. */
  amount?: number;
  /** Absent until it has loaded. */
  live?: TenantUsage;
}

const list = (quota: string, query: Query) =>
  get<Page<TenantUsage>>(withQuery(`${resource("quotas", quota)}/tenants`, query));

async function find(quota: string, search: string) {
  const items: TenantUsage[] = [];
  let after: string | undefined;
  // A request scans a bounded number of names, so an empty page need not be the last.
  do {
    const page = await list(quota, { search, after, limit: BY_NAME_MAX });
    items.push(...page.items);
    after = page.after;
  } while (after && items.length < ROWS_MAX);
  return { items, partial: Boolean(after) };
}

/** `named` are the tenants in the quota's status, which no bounded list needs to include. */
async function loadActive(quota: string, named: string[]) {
  const { items, after } = await list(quota, { limit: BY_NAME_MAX });
  if (!after) return { items, partial: false };
  const waiting = await list(quota, { limit: BY_BACKLOG_MAX, sort: "backlog" });
  const troubled = await Promise.all(named.map((tenant) => loadTenant(quota, tenant)));
  return { items: [...items, ...waiting.items, ...troubled], partial: true };
}

/** Browsers resolve dots as path segments, even when escaped. */
export const isAddressable = (tenant: string) => ![".", "..", REDACTED].includes(tenant);

export function tenantPath(quota: string, tenant: string) {
  if (!isAddressable(tenant))
    throw new ApiError("A browser cannot send this name in a URL.", 0, "tenant");
  return `${resource("quotas", quota)}/${resource("tenants", tenant)}`;
}

export const loadTenant = async (quota: string, tenant: string) =>
  get<TenantUsage>(tenantPath(quota, tenant));

/** The limits and the condition of a quota, or of one of its tenants. */
export const loadUsage = async (quota: string, tenant?: string) =>
  tenant ? loadTenant(quota, tenant) : (await get<StoredQuota>(resource("quotas", quota))).usage;

/** Leaves out what holds all tenants, which is the quota's status. */
export const ownReasons = ({ tenant, live }: TenantRow) =>
  live?.condition?.reasons?.filter((reason) => reason.tenant === tenant) ?? [];

/** A tenant that is spent, paused or blocked. It uses nothing, and would sink to the last page. */
const isHeld = (row: TenantRow) =>
  ownReasons(row).some(({ state }) => ["spent", "paused", "blocked"].includes(state));

function rank(active: TenantUsage[], overrides: LimitOverride[], recent?: RecentUsage) {
  const rows = new Map<string, TenantRow>();
  function row(tenant: string) {
    if (!rows.has(tenant)) rows.set(tenant, { tenant });
    return rows.get(tenant)!;
  }
  for (const live of active) row(live.tenant).live = live;
  for (const { tenant } of overrides) if (tenant) row(tenant);
  for (const counts of recent?.history.tenants ?? []) {
    row(counts.tenant).amount = amountOf(counts, recent?.rate?.unit);
  }
  return [...rows.values()].sort(
    (a, b) =>
      Number(isHeld(b)) - Number(isHeld(a)) ||
      (b.amount ?? 0) - (a.amount ?? 0) ||
      (b.live?.queued ?? 0) - (a.live?.queued ?? 0) ||
      a.tenant.localeCompare(b.tenant),
  );
}

/** One page of the tenants whose names contain `search`, those that are held first, and then the largest user. */
export function useTenants(
  { name: quota, usage }: StoredQuota,
  selection: { search: string; page: number },
  overrides: LimitOverride[],
  recent?: RecentUsage,
) {
  const { search } = selection;
  const reasons = usage.condition?.reasons ?? [];
  // The poll keeps its first callback, so that reads the current names from here.
  const named = useRef<string[]>([]);
  named.current = [...new Set(reasons.flatMap(({ tenant }) => tenant ?? []))].filter(isAddressable);
  const state = usePoll(
    `${quota} ${search}`,
    () => (search ? find(quota, search) : loadActive(quota, named.current)),
    search ? 15_000 : undefined,
  );
  const { items = [], partial } = state.data ?? {};
  const ranked = rank(items, overrides, recent).filter(({ tenant }) =>
    tenant.toLowerCase().includes(search.toLowerCase()),
  );
  const pages = Math.ceil(ranked.length / ROWS_MAX);
  const page = Math.max(0, Math.min(selection.page, pages - 1));
  const rows = ranked.slice(page * ROWS_MAX, (page + 1) * ROWS_MAX);
  const names = rows
    .map((row) => row.tenant)
    .filter(isAddressable)
    .sort();
  const load = () => Promise.all(names.map((tenant) => loadTenant(quota, tenant)));
  const found = useLastLoaded(usePoll(JSON.stringify(names), load, 5000).data);
  for (const row of rows) row.live = found?.find(({ tenant }) => tenant === row.tenant) ?? row.live;
  return { state, rows, page, pages, partial };
}
