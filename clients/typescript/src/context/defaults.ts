// Defaults for every call that a function makes, directly or not.
import { AsyncLocalStorage } from "node:async_hooks";
import { checkOptions } from "../base/options";

/** As `tenant`, says that the work has none, although its context, event or job may have one. */
export const NO_TENANT: unique symbol = Symbol.for("fermata-client.NO_TENANT");

export type Tenant = string | typeof NO_TENANT;

export interface Context {
  tenant?: Tenant | undefined;
  priority?: number | undefined;
}

const storage = new AsyncLocalStorage<Context>();

/** Adds the tenant and priority of the enclosing context, unless they are given. */
export function inContext<T extends Context>(options: T): T {
  const defaults = storage.getStore();
  if (!defaults) return options;
  const { priority = defaults.priority } = options;
  return { ...options, tenant: options.tenant ?? defaults.tenant, priority };
}

export const runInContext = <T>(context: Context, work: () => T) =>
  storage.run(inContext({ ...context }), work);

/**
 * Like `checkOptions`, for a call that accepts `NO_TENANT`.
 * @internal
 */
export function checkWorkOptions(options: Context, known: string[]): void {
  const rest = options?.tenant === NO_TENANT ? { ...options, tenant: undefined } : options;
  checkOptions(rest as { tenant?: string }, known);
}
