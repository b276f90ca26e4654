import type { Period } from "./api/types";

const DAY_MS = 86_400_000;
const QUARTER_HOUR_MS = 900_000;

export function dateFormat(timeZone?: string, options?: Intl.DateTimeFormatOptions) {
  try {
    return new Intl.DateTimeFormat("en", { ...options, timeZone });
  } catch {
    // The server can know a zone that is newer than the browser.
    return new Intl.DateTimeFormat("en", { ...options, timeZone: "UTC" });
  }
}

/** The latest day `startsOn` up to `today`. A shorter month begins on its last day. */
function monthStart(today: Date, startsOn: number) {
  const [year, month] = [today.getUTCFullYear(), today.getUTCMonth()];
  const startIn = (month: number) =>
    Math.min(Date.UTC(year, month, startsOn), Date.UTC(year, month + 1, 0));
  return startIn(month) <= today.getTime() ? startIn(month) : startIn(month - 1);
}

/** When the day, week or month of `nowMs` began in a time zone, by default the browser's. */
export function periodStart(
  period: Period,
  nowMs: number,
  timeZone?: string,
  startsOn?: number | null,
) {
  const format = dateFormat(timeZone);
  function dateAt(ms: number) {
    const parts = format.formatToParts(ms);
    const part = (name: string) => Number(parts.find(({ type }) => type === name)?.value);
    return Date.UTC(part("year"), part("month") - 1, part("day"));
  }
  const today = new Date(dateAt(nowMs));
  const daysAgo = period === "week" ? (today.getUTCDay() + 6) % 7 : 0;
  const first =
    period === "month" ? monthStart(today, startsOn ?? 1) : today.getTime() - daysAgo * DAY_MS;
  // Searches, because daylight saving can change the offset or skip midnight.
  let start = first - DAY_MS;
  while (dateAt(start) < first) start += QUARTER_HOUR_MS;
  return new Date(start);
}
