import { hrtime } from "node:process";
import { shown } from "./errors";

/** Timers overflow shortly after this. */
export const DURATION_MS_MAX = 24 * 86_400_000;

// Bound at load, so that an application's fake timers do not move this clock.
const nanoseconds = hrtime.bigint.bind(hrtime);

/** Monotonic milliseconds, with the same origin on every thread. */
export const now = () => Number(nanoseconds()) / 1e6;

/** Validates an option that is a duration. */
export function checkMs(name: string, value: number, min = 0): number {
  if (typeof value === "number" && value >= min && value <= DURATION_MS_MAX) return value;
  throw new RangeError(`invalid ${name}: got ${shown(value)}, expected ${min} ms to 24 days`);
}

/** Parses the CLI's durations, such as `90` or `1h30m`. Returns NaN for anything else. */
export function parseSeconds(text: string): number {
  const parts = /^(?=.)(?:(\d+)d)?(?:(\d+)h)?(?:(\d+)m)?(?:(\d+)s?)?$/.exec(text);
  if (!parts) return NaN;
  return [86_400, 3600, 60, 1].reduce((sum, unit, at) => sum + unit * +(parts[at + 1] ?? 0), 0);
}
