import { runInNewContext } from "node:vm";
import { shown } from "../errors";

/** Timers overflow shortly after this. */
const DURATION_MS_MAX = 24 * 86_400_000;

// Fake timers replace `hrtime` and `performance`, even before this module loads, but not `uptime`.
const uptime = process.uptime.bind(process);
let offsetMs = 0;

/** Monotonic milliseconds. After `alignClock`, both threads have the same origin. */
export const now = () => uptime() * 1000 + offsetMs;

/** How far `now()` is ahead of the wall clock. A new context has a `Date` that is not faked. */
export const clockLeadMs = () => -(runInNewContext("Date.now()") as number) + now();

/**
 * Adopts the clock of the thread that measured `leadMs`, since Bun and Deno start a clock for each
 * thread. Rounding puts this one slightly ahead, so that no timeout appears longer than it is.
 */
export function alignClock(leadMs: number): void {
  offsetMs += -now() + Date.now() + 1 + leadMs;
}

/** Validates a duration that this process times. */
export function checkMs(name: string, value: number, min = 0): number {
  if (typeof value === "number" && value >= min && value <= DURATION_MS_MAX) return value;
  throw new RangeError(`invalid ${name}: got ${shown(value)}, expected ${min} ms to 24 days`);
}

/** Converts a duration that the cluster times, and whose maximum it checks, to whole seconds. */
export function toSeconds(name: string, ms: number, min = 0): number {
  if (Number.isFinite(ms) && ms >= min) return Math.ceil(ms / 1000);
  const bound = min > -Infinity ? ` from ${min}` : "";
  throw new RangeError(`invalid ${name}: got ${shown(ms)}, expected milliseconds${bound}`);
}

/** A negative delay, as until a time that has passed, means at once. */
export const delaySeconds = (name: string, ms: number | undefined) =>
  ms == null ? undefined : Math.max(0, toSeconds(name, ms, -Infinity));

/** Parses the CLI's durations, such as `90` or `1h30m`. Returns NaN for anything else. */
export function parseSeconds(text: string): number {
  const parts = /^(?=.)(?:(\d+)d)?(?:(\d+)h)?(?:(\d+)m)?(?:(\d+)s?)?$/.exec(text);
  if (!parts) return NaN;
  return [86_400, 3600, 60, 1].reduce((sum, unit, at) => sum + unit * +(parts[at + 1] ?? 0), 0);
}
