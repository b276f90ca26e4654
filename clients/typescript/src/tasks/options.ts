// Checks a task's options, and converts them to the HTTP API's form.
import { checkNames } from "../base/options";
import { parseRate } from "../base/quota-definition";
import { delaySeconds, toSeconds } from "../base/time";
import { shown } from "../errors";
import { encodeLimits, type InlineLimit, type RateLimit } from "../jobs/inline-limits";
import { Quota } from "../quota";
import { type AnyTask, type Declaration, definitionOf, type ErrorClass } from "./declaration";

export interface TaskOptions {
  /** Its jobs that may run at once. */
  max?: number | undefined;
  /** Starts in a sliding window, such as `"10/1m"`. Jobs over it wait. */
  rate?: string | undefined;
  /** All tasks and jobs with this rate key share `rate`. Default: `task:NAME`. */
  key?: string | undefined;
  quota?: string | Quota | undefined;
  limits?: readonly InlineLimit[] | undefined;
  retries?: number | undefined;
  /** Rounded up to whole seconds. Default: 10 s. */
  retryDelayMs?: number | undefined;
  /** Multiplies each further delay, by 1 to 10. Default: 1. */
  retryBackoff?: number | undefined;
  /** The errors that are worth a retry. Default: all. */
  retryOn?: readonly ErrorClass[] | undefined;
  /** Stops an attempt that runs for longer. Rounded up to whole seconds. */
  timeLimitMs?: number | undefined;
  /** Cron expressions. */
  schedule?: string | readonly string[] | undefined;
  timeZone?: string | undefined;
  /** The task or event that is submitted when a job fails for good. */
  notify?: string | AnyTask | undefined;
  /** From -100 to 100, highest first. */
  priority?: number | undefined;
}

const OPTIONS =
  "max rate key quota limits retries retryDelayMs retryBackoff retryOn timeLimitMs schedule timeZone notify priority".split(
    " ",
  );
const NAME = /^[\w.:-]{1,64}$/;

const invalid = (name: string, value: unknown, expected: string) =>
  new TypeError(`invalid ${name}: got ${shown(value)}, expected ${expected}`);

/**
 * Leaves out what the code omits, because the cluster then keeps an admin's value.
 * @internal
 */
export function encodeTask(name: string, options: TaskOptions): Declaration {
  if (typeof name !== "string" || !NAME.test(name)) {
    throw invalid("task name", name, "1 to 64 characters from A-Z a-z 0-9 . _ : -");
  }
  checkNames(options, OPTIONS);
  const { rate, key, quota, limits, schedule, notify, timeLimitMs } = options;
  checkKeyHasRate(options);
  checkRetries(options);
  if (limits != null && !Array.isArray(limits)) throw invalid("limits", limits, "an array");
  for (const each of [schedule].flat()) text("schedule", each, "cron expressions");
  const target = definitionOf(notify)?.name ?? notify;
  return {
    name,
    max: integer("max", options.max, 1, 100_000),
    rate: rate == null ? undefined : encodeRate(rate),
    key: text("key", key, "a rate key"),
    quota: quota instanceof Quota ? quota.name : text("quota", quota, "a quota or its name"),
    limits: encodeLimits(limits) ?? undefined,
    retries: integer("retries", options.retries, 0),
    retry_delay_s: delaySeconds("retryDelayMs", options.retryDelayMs),
    retry_backoff: integer("retryBackoff", options.retryBackoff, 1, 10),
    time_limit_s: timeLimitMs == null ? undefined : toSeconds("timeLimitMs", timeLimitMs, 1),
    schedule: schedule ?? undefined,
    time_zone: text("timeZone", options.timeZone, "a name such as Europe/Berlin"),
    notify: text("notify", target, "a task or the ID of an event"),
    priority: integer("priority", options.priority, -100, 100),
  };
}

/**
 * The limit for a submission's own rate, if it has one. It replaces the task's rate of that key.
 * @internal
 */
export function ownRate(
  task: Declaration,
  options: Pick<TaskOptions, "rate" | "key">,
): RateLimit | undefined {
  checkKeyHasRate(options);
  if (options.rate == null) return undefined;
  const key = text("key", options.key, "a rate key") ?? task.key ?? `task:${task.name}`;
  const { count, per_seconds: perSeconds } = encodeRate(options.rate);
  return { type: "rate", key, count, perSeconds, style: "sliding", mode: "wait" };
}

function checkKeyHasRate({ rate, key }: TaskOptions): void {
  if (key != null && rate == null) throw new TypeError("invalid key: it requires rate");
}

function checkRetries(options: TaskOptions): void {
  for (const name of ["retryDelayMs", "retryBackoff", "retryOn"] as const) {
    if (options[name] != null && options.retries == null) {
      throw new TypeError(`invalid ${name}: it requires retries`);
    }
  }
  const retryOn: unknown = options.retryOn ?? [];
  // `instanceof` would throw for an arrow function, which has no prototype.
  const isClass = (item: unknown) => typeof item === "function" && item.prototype !== undefined;
  if (!Array.isArray(retryOn) || !retryOn.every(isClass)) {
    throw invalid("retryOn", retryOn, "an array of error classes");
  }
}

function encodeRate(rate: string) {
  if (typeof rate !== "string") throw invalid("rate", rate, 'a rate such as "10/1m"');
  const { count, per_seconds, ...rest } = parseRate(rate);
  if (per_seconds && Object.values(rest).every((value) => value === undefined)) {
    return { count, per_seconds };
  }
  throw new RangeError(
    `invalid rate "${rate}": expected COUNT/DURATION, such as 10/1m or 500/1d; ` +
      "use a quota for units, calendar periods and other styles",
  );
}

function text(name: string, value: unknown, expected: string): string | undefined {
  if (value == null) return undefined;
  if (typeof value === "string" && value) return value;
  throw invalid(name, value, expected);
}

function integer(name: string, value: number | undefined, min: number, max = Infinity) {
  if (value == null) return undefined;
  if (Number.isInteger(value) && value >= min && value <= max) return value;
  throw invalid(name, value, `an integer from ${min}${max < Infinity ? ` to ${max}` : ""}`);
}
