import { get, request, resource, withQuery } from "../api/http";
import type {
  Page,
  Quota,
  QuotaOverrides,
  QuotaRate,
  StoredQuota,
  UsageHistory,
  Warned,
} from "../api/types";
import { periodStart } from "../calendar";
import { duration } from "../format";
import { rateKey } from "../ids";
import { clockSteps, inSeconds, serverNow } from "./clock";
import { useLastLoaded, usePoll } from "./poll";
import { useReadsAll } from "./session";

const RECENT_S_MIN = 900;
const LISTED_MAX = 50;

/** The first quotas by name. */
export const listQuotas = (limit = LISTED_MAX) =>
  get<Page<StoredQuota>>(withQuery("quotas", { limit }));

export const useQuotaList = () => usePoll("quotas", () => listQuotas());

export const overridesPath = (name: string) => `${resource("quotas", name)}/overrides`;

/** The overrides of a quota and its tenants. A key that reads only its own work gets none. */
export const useOverrides = (name: string) =>
  usePoll<QuotaOverrides>(useReadsAll() ? overridesPath(name) : undefined);

export async function checkQuota(name: string, draft: Quota): Promise<Warned> {
  const quota = { ...draft, usage: undefined };
  return (await request<Warned>("POST", `${resource("quotas", name)}/check`, { quota })).data;
}

export interface RecentUsage {
  rate?: QuotaRate;
  /** The range in words, such as `this month`. */
  span: string;
  since: string;
  history: UsageHistory;
}

function recentRange(rate?: QuotaRate) {
  if (rate?.period) {
    const since = periodStart(
      rate.period,
      serverNow(),
      rate.time_zone ?? "UTC",
      rate.starts_on,
    ).toISOString();
    return { span: rate.period === "day" ? "today" : `this ${rate.period}`, since, step: "hour" };
  }
  const seconds = Math.max(rate?.per_seconds ?? 0, RECENT_S_MIN);
  const step = seconds > 3 * 3600 ? "hour" : "minute";
  return { span: `in the last ${duration(seconds)}`, since: inSeconds(-seconds), step };
}

/** Who used a rate in its current window. A short window is widened, so that ranks are steady. */
export function useRecentUsage(pool: string, rate?: QuotaRate) {
  async function load(): Promise<RecentUsage> {
    const { span, ...range } = recentRange(rate);
    const path = withQuery(resource("usage", pool), { ...range, by: "tenant" });
    return { rate, span, since: range.since, history: await get<UsageHistory>(path) };
  }
  const key = `${pool} ${rate && rateKey(rate)} ${clockSteps.use()}`;
  const { data, error } = usePoll(key, load, rate?.period ? 15_000 : 5000);
  return { data: useLastLoaded(data), error };
}
