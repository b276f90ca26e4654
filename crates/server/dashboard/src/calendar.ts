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

/** When the day, week or month of `nowMs` began in a time zone, by default the browser's. */
export function periodStart(period: Period, nowMs: number, timeZone?: string) {
  const format = dateFormat(timeZone);
  function dateAt(ms: number) {
    const parts = format.formatToParts(ms);
    const part = (name: string) => Number(parts.find(({ type }) => type === name)?.value);
    return Date.UTC(part("year"), part("month") - 1, part("day"));
  }
  const today = new Date(dateAt(nowMs));
  const daysAgo = { day: 0, week: (today.getUTCDay() + 6) % 7, month: today.getUTCDate() - 1 };
  const first = today.getTime() - daysAgo[period] * DAY_MS;
  // Searches, because daylight saving can change the offset or skip midnight.
  let start = first - DAY_MS;
  while (dateAt(start) < first) start += QUARTER_HOUR_MS;
  return new Date(start);
}
