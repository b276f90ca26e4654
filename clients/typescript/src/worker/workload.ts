// What a worker runs: a handler for each event, given directly or as tasks.
import { isHandler, isRecord } from "../base/options";
import { shown } from "../errors";
import { definitionOf, type ErrorClass, type TaskDefinition } from "../tasks/declaration";
import { checkSameTask, noTasks } from "../tasks/registry";
import { type Handler, WORKER_OPTIONS, type WorkerOptions } from "./options";

const EVENTS_MAX = 1024;

/** @internal */
export interface Workload {
  handlers: Map<string, { handler: Handler; retryOn?: readonly ErrorClass[] }>;
  /** Empty for handlers that were given directly. */
  tasks: TaskDefinition[];
}

/**
 * Whether the only argument of `worker()` is its options. Any other name without a value may be a
 * handler whose import has failed, which must not start all tasks instead.
 * @internal
 */
export const isWorkerOptions = (argument: unknown): argument is WorkerOptions =>
  isRecord(argument) &&
  Object.entries(argument).every(
    ([name, value]) =>
      typeof value !== "function" && (value !== undefined || WORKER_OPTIONS.includes(name)),
  );

/**
 * `declared` has the client's tasks, which are the default.
 * @internal
 */
export function readWorkload(given: unknown, declared: TaskDefinition[]): Workload {
  if (given === undefined && declared.length === 0) throw noTasks();
  if (given === undefined) return ofTasks(declared);
  return Array.isArray(given) ? ofTasks(given.map(checkTask)) : ofHandlers(given);
}

function checkTask(task: unknown, at: number): TaskDefinition {
  const definition = definitionOf(task);
  if (definition) return definition;
  throw new TypeError(`invalid tasks[${at}]: got ${shown(task)}, expected what task() returns`);
}

function ofTasks(listed: TaskDefinition[]): Workload {
  const byName = new Map<string, TaskDefinition>();
  for (const task of listed) {
    // They may come from different clients.
    const earlier = byName.get(task.name);
    if (earlier) checkSameTask(earlier, task);
    byName.set(task.name, task);
  }
  const tasks = [...byName.values()];
  if (tasks.length < 1 || tasks.length > EVENTS_MAX) {
    throw new TypeError(`invalid tasks: got ${tasks.length}, expected 1 to ${EVENTS_MAX}`);
  }
  const handlers: Workload["handlers"] = new Map();
  for (const { name, handler, retryOn } of tasks) {
    handlers.set(name, { handler: (job) => handler(job.params, job), retryOn });
  }
  return { handlers, tasks };
}

function ofHandlers(given: unknown): Workload {
  const entries = typeof given === "object" && given ? Object.entries(given) : [];
  if (entries.length < 1 || entries.length > EVENTS_MAX) {
    throw new TypeError(
      `invalid handlers: expected functions for 1 to ${EVENTS_MAX} events, such as { sync }, ` +
        "or an array of tasks",
    );
  }
  const handlers: Workload["handlers"] = new Map();
  for (const [event, handler] of entries) {
    // It would get the job as its params.
    if (definitionOf(handler)) {
      throw new TypeError(`invalid handlers.${event}: got a task; use worker([${event}])`);
    }
    if (!isHandler(handler)) {
      throw new TypeError(
        `invalid handlers.${event}: got ${shown(handler)}, expected a function that does not yield`,
      );
    }
    handlers.set(event, { handler });
  }
  return { handlers, tasks: [] };
}
