// Sends clients without a URL to the newest test node. `startNode()` maintains this state.
import type { QuotaDefinition } from "./quota-definition";
import type { ApiRequest } from "./thread-messages";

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

/**
 * The latest task of its name that a client without a URL has declared.
 * @internal
 */
export interface RoutedTask {
  registry: { create(names: string[]): Promise<void> };
  /** Whether a node ran at the time. A later test may give the name other options. */
  isFromTest: boolean;
}

// Global, because a test runner can load this package several times, as `jest.resetModules()` does.
const KEY = Symbol.for("fermata-client.routing");
const TASKS_KEY = Symbol.for("fermata-client.tasks");
const shared = globalThis as { [KEY]?: Routing; [TASKS_KEY]?: Map<string, RoutedTask> };

/**
 * Apart from `routing`, because a module declares its tasks before a test starts a node.
 * @internal
 */
export const routedTasks = () => (shared[TASKS_KEY] ??= new Map<string, RoutedTask>());

/**
 * The sample worker would take the jobs that a test submits before its own worker has started.
 * @internal
 */
export const disableSampleWorker = (session: { request(request: ApiRequest): Promise<unknown> }) =>
  session.request({ method: "PUT", path: "/v1/servers/dev", body: '{"enabled":false}' });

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
