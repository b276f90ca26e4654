// Sends clients without a URL to the newest test node. `startNode()` maintains this state.
import type { QuotaDefinition } from "./definition";

/** @internal */
export interface Route {
  url: string;
  /** Tells apart two nodes that got the same port, one after the other. */
  id: string;
}

/** @internal */
export interface Routing {
  /** The running nodes, oldest first. */
  routes: Route[];
  /** The first definition of each quota by a routed client, which later nodes get too. */
  definitions: Map<string, QuotaDefinition>;
  /** The developer's variables, while they are hidden from child processes. */
  hidden: Record<string, string | undefined>;
  /** Delayed releases, which must reach their node before it stops. */
  cleanups?: (() => Promise<void>)[];
}

// Global, because a test runner can load this package several times, as `jest.resetModules()` does.
const KEY = Symbol.for("fermata-client.routing");
const shared = globalThis as { [KEY]?: Routing };

/**
 * Returns undefined unless a test node was ever started.
 * @internal
 */
export const routing = () => shared[KEY];

/** @internal */
export function enableRouting(): Routing {
  return (shared[KEY] ??= { routes: [], definitions: new Map(), hidden: {} });
}

/** @internal */
export function beforeTestNodeStops(cleanup: () => Promise<void>): void {
  const tests = routing();
  if (tests?.routes.length) (tests.cleanups ??= []).push(cleanup);
}
