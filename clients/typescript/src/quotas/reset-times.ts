// Reads the times and durations in a vendor's headers.
import { RULES } from "./vendor-rules";

const UNITS_MS: Record<string, number> = { ms: 1, s: 1000, m: 60_000, h: 3_600_000 };

/** Reads seconds, a duration, a Unix time in seconds or milliseconds, or an RFC 3339 time. */
export function untilResetMs(text: string, date?: string | null): number | undefined {
  const number = scaled(text, 1);
  if (number === undefined) {
    return /^\d{4}-/.test(text) ? untilMs(Date.parse(text), date) : durationMs(text);
  }
  return number < 1e9 ? number * 1000 : untilMs(number < 1e12 ? number * 1000 : number, date);
}

export function untilMs(time: number, date: string | null | undefined): number | undefined {
  const [vendors, own] = [httpDate(date ?? ""), Date.now()];
  // This machine's clock is more precise than `Date`, unless it is wrong.
  const isSkewed = Math.abs(vendors - own) >= RULES.windows.clock_skew_s_min * 1000;
  return Number.isNaN(time) ? undefined : Math.max(0, time - (isSkewed ? vendors : own));
}

/** `Date.parse` alone would accept text such as "-1". */
export const httpDate = (text: string) =>
  /^[A-Z][a-z]+,.* GMT$/.test(text) ? Date.parse(text) : NaN;

export function durationMs(text: string): number | undefined {
  if (!/^(\d+(\.\d+)?(ms|h|m|s))+$/.test(text)) return undefined;
  const parts = [...text.matchAll(/([\d.]+)(ms|h|m|s)/g)];
  return parts.reduce((sum, [, number, unit]) => sum + Number(number) * UNITS_MS[unit!]!, 0);
}

/** Parses a decimal number that is not negative, and multiplies it. */
export function scaled(text: string | null | undefined, factor: number): number | undefined {
  return text && /^\d{1,15}(\.\d+)?$/.test(text) ? Number(text) * factor : undefined;
}
