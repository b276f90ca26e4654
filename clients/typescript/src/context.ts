// Defaults for every call that a function makes, directly or not.
import { AsyncLocalStorage } from "node:async_hooks";

export interface Context {
  tenant?: string;
  priority?: number;
}

const storage = new AsyncLocalStorage<Context>();

/** Adds the tenant and priority of the enclosing context, unless they are given. */
export function inContext<T extends Context>(options: T): T {
  const defaults = storage.getStore();
  if (!defaults) return options;
  const { tenant = defaults.tenant, priority = defaults.priority } = options;
  return { ...options, tenant, priority };
}

export const runInContext = <T>(context: Context, work: () => T) =>
  storage.run(inContext({ ...context }), work);
