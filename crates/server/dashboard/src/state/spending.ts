import { get, type Query, resource, withQuery } from "../api/http";
import type { LimitUsage, Spending } from "../api/types";
import { isRate } from "../rates";
import { useLastLoaded, usePoll } from "./poll";

export const SPENDING_INTERVAL_MS = 30_000;

/** By default, the current billing month. */
export const loadSpending = (quota: string, query: Query = {}) =>
  get<Spending>(withQuery(`${resource("quotas", quota)}/spending`, query));

export function monthBefore({ month }: Spending) {
  const dayBefore = new Date(Date.parse(`${month}-01`) - 1);
  return dayBefore.toISOString().slice(0, 7);
}

/** The server's choice. Before any spending, what the first budget or rate counts. */
export function spendingUnit(
  limits: LimitUsage[] = [],
  ...months: (Spending | null | undefined)[]
) {
  const ranked = months.find((month) => month?.ranked_by)?.ranked_by;
  return ranked ?? (limits.find(({ rate }) => rate?.period) ?? limits.find(isRate))?.unit;
}

/** This month's spending of each quota that the key may read it for. */
export function useSpendingOf(names: string[]) {
  async function load() {
    const results = await Promise.allSettled(names.map((name) => loadSpending(name)));
    return results.flatMap((result) => (result.status === "fulfilled" ? result.value : []));
  }
  return useLastLoaded(usePoll(JSON.stringify(names.toSorted()), load, SPENDING_INTERVAL_MS).data);
}
