// Converts the limits that a job carries to the HTTP API's form. The cluster validates them.

interface Switchable {
  /** A disabled limit is ignored. */
  enabled?: boolean | undefined;
}

interface RateOptions extends Switchable {
  /** Default: `fixed`. */
  style?: "fixed" | "sliding" | "token_bucket" | undefined;
  /** The capacity of a token bucket. */
  burst?: number | undefined;
  /** Whether a job over the limit waits or is aborted. */
  mode?: "wait" | "skip" | undefined;
}

/** The concurrency and start rate of the job's pool. */
export interface JobLimit extends RateOptions {
  type: "job";
  /** Jobs that may run at once. Default: unlimited. */
  amount?: number | undefined;
  /** Starts per `window`. Default: unlimited. */
  rate?: number | undefined;
  /** In seconds. */
  window?: number | undefined;
  /** All jobs with this capacity key share one pool. */
  capKey?: string | undefined;
  align?: "local" | "utc" | undefined;
  /** How much of its worker's `max_jobs` the job takes. Default: 1. */
  weight?: number | undefined;
}

/** Lets `amount` jobs wait in the pool. */
export interface QueueLimit extends Switchable {
  type: "queue";
  amount: number;
}

/** All jobs with this `key` share `count` starts every `perSeconds`. The default mode is `skip`. */
export interface RateLimit extends RateOptions {
  type: "rate";
  key: string;
  count: number;
  perSeconds: number;
}

/** Stops an attempt that runs for too long. */
export interface TimeLimit extends Switchable {
  type: "time";
  /** In seconds. */
  duration: number;
  /** False disables the limit, as in xyOps. */
  abort?: boolean | undefined;
}

/** Retries a failed job up to `amount` times. */
export interface RetryLimit extends Switchable {
  type: "retry";
  amount: number;
  /** The delay before a retry, in seconds. */
  duration: number;
  /** Multiplies each further delay. */
  backoff?: number | undefined;
}

export type InlineLimit = JobLimit | QueueLimit | RateLimit | TimeLimit | RetryLimit;

const API_NAMES = Object.entries({ capKey: "cap_key", perSeconds: "per_seconds" });

/**
 * Passes everything else on unchanged, so the API's own form also works.
 * @internal
 */
export function encodeLimits(limits: unknown): unknown {
  return Array.isArray(limits) ? limits.map(encodeLimit) : limits;
}

function encodeLimit(limit: Record<string, unknown> | null, index: number) {
  for (const [name, apiName] of API_NAMES) {
    if (limit?.[name] === undefined) continue;
    if (limit[apiName] !== undefined)
      throw new TypeError(`invalid limits[${index}]: got ${name} and ${apiName}, expected one`);
    limit = { ...limit, [name]: undefined, [apiName]: limit[name] };
  }
  return limit;
}
