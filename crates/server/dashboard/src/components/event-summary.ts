// Ranks all events for the Overview. The API lists them by ID, so the worst may be on any page.
import { get, withQuery } from "../api/http";
import type { EventDefinition, Page } from "../api/types";
import { STATUS_QUERY } from "./event-columns";
import { urgency } from "./status";

const PAGE_ITEMS_MAX = 1000;

export interface EventSummary {
  total: number;
  /** Those that need the most attention, the worst first. */
  worst: EventDefinition[];
  /** The one that is due first. */
  next?: EventDefinition;
}

const endedMs = ({ last_result }: EventDefinition) =>
  last_result ? Date.parse(last_result.ended_at) : 0;

const nextMs = (event?: EventDefinition) =>
  Date.parse(event?.schedule_status?.next_runs[0] ?? "") || Infinity;

const isScheduled = (event: EventDefinition) => Number(nextMs(event) < Infinity);

const isFailing = ({ condition }: EventDefinition) =>
  Number(condition?.reasons?.some(({ state }) => state === "failing") ?? false);

/**
 * By severity, failures and backlog. One absent worker blocks many events alike, and those must not
 * crowd out a failure. Scheduled events come next, since nobody watched them run.
 */
const byInterest = (a: EventDefinition, b: EventDefinition) =>
  urgency(b.condition) - urgency(a.condition) ||
  isFailing(b) - isFailing(a) ||
  (b.queued ?? 0) - (a.queued ?? 0) ||
  isScheduled(b) - isScheduled(a) ||
  endedMs(b) - endedMs(a);

/** Reads every page, and keeps only `rowsMax` events between them. */
export async function summarizeEvents(rowsMax: number) {
  const summary: EventSummary = { total: 0, worst: [] };
  let after: string | undefined;
  do {
    const path = withQuery("events", { ...STATUS_QUERY, limit: PAGE_ITEMS_MAX, after });
    const page = await get<Page<EventDefinition>>(path);
    summary.total += page.items.length;
    summary.worst = [...summary.worst, ...page.items].sort(byInterest).slice(0, rowsMax);
    for (const event of page.items) if (nextMs(event) < nextMs(summary.next)) summary.next = event;
    after = page.after;
  } while (after);
  return summary;
}
