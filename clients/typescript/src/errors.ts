import { inspect } from "node:util";

/** The base class of this package's errors. */
export class FermataError extends Error {
  override name = "FermataError";
}

/** The quota did not grant the request in time. */
export class QuotaTimeout extends FermataError {
  override name = "QuotaTimeout";
  /** A lower bound for the time until a retry can succeed, if known. */
  readonly retryAfterMs: number | undefined;

  constructor(message: string, retryAfterMs?: number) {
    super(message);
    this.retryAfterMs = retryAfterMs;
  }
}

/** The quota's queue had no room for the request. */
export class QueueFull extends QuotaTimeout {
  override name = "QueueFull";
  /** Whether the tenant has reached `per_tenant.queue`, so that others may still find room. */
  readonly isTenantLimit: boolean;

  constructor(message: string, retryAfterMs?: number, isTenantLimit = false) {
    super(message, retryAfterMs);
    this.isTenantLimit = isTenantLimit;
  }
}

/** No leader responded in time. */
export class Unavailable extends FermataError {
  override name = "Unavailable";
}

/** A node does not know a field, a path or a method of the request. */
const UNKNOWN_TO_NODE = ["unknown_field", "not_found", "method_not_allowed"];
const UPGRADE_HINT = "; the node may be older than this client: upgrade nodes before clients";

/** The cluster rejected the request, or someone cancelled it while it waited. */
export class ApiError extends FermataError {
  override name = "ApiError";

  constructor(
    readonly status: number,
    /** The stable error code, such as `unknown_pool`. */
    readonly code: string,
    readonly detail: string,
    /** The path of the invalid field, such as `cost.tokens`. */
    readonly field?: string,
  ) {
    const omitsField = status === 400 && field && !detail.includes(field);
    const hint = UNKNOWN_TO_NODE.includes(code) ? UPGRADE_HINT : "";
    super((omitsField ? `${field}: ${detail}` : detail) + hint);
  }
}

/** A held permit was cancelled or could not be renewed, so the work must stop. */
export class LeaseLost extends FermataError {
  override name = "LeaseLost";
}

/** The handler's job was cancelled, or must stop for another reason. */
export class JobStopped extends FermataError {
  override name = "JobStopped";
}

/**
 * Shows an invalid value, so that "5" differs from 5.
 * @internal
 */
export const shown = (value: unknown) => inspect(value, { depth: 0, maxStringLength: 40 });

/** @internal */
export function messageOf(error: unknown): string {
  // A failed connection to a host with several addresses has no message of its own.
  if (error instanceof AggregateError) return error.errors.map(messageOf).join(", ");
  return error instanceof Error ? error.message : String(error);
}

/**
 * Any use of a thrown value can run the application's code, which can throw another.
 * @internal
 */
export function guarded<T>(read: () => T): T | undefined {
  try {
    return read();
  } catch {
    return undefined;
  }
}
