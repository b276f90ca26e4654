// A client's tasks, and the requests that store their events.
import { disableSampleWorker, routedTasks, routing } from "../base/routing";
import type { Session } from "../cluster/session";
import { ApiError, FermataError } from "../errors";
import { TaskChanges, type TasksResponse } from "./changes";
import type { TaskDefinition } from "./declaration";
import { isReload } from "./sources";

/** @internal */
export class TaskRegistry {
  readonly #tasks = new Map<string, TaskDefinition>();
  /** Concurrent submissions of a missing event share one request. */
  readonly #creating = new Map<string, Promise<unknown>>();

  constructor(private readonly session: Session) {}

  get all(): TaskDefinition[] {
    return [...this.#tasks.values()];
  }

  add(task: TaskDefinition): void {
    const { name } = task;
    const earlier = this.#tasks.get(name);
    if (earlier) checkSameTask(earlier, task);
    this.#tasks.set(name, task);
    if (!this.session.isRoutable) return;
    const isFromTest = Boolean(routing()?.routes.length);
    routedTasks().set(name, { registry: this, isFromTest });
  }

  /** Returns the versions with which a worker registers. A submitter only creates the missing events. */
  async declare(tasks: TaskDefinition[], sender: "worker" | "submitter"): Promise<string[]> {
    if (tasks.length === 0) return [];
    if (this.session.usesTestNode) await disableSampleWorker(this.session);
    await declareQuotas(tasks);
    return (await this.#send("declare", tasks, { sender })).task_versions ?? [];
  }

  /** Declares these tasks of this client, once for all concurrent callers. */
  async create(names: string[]): Promise<void> {
    const key = names.join();
    let created = this.#creating.get(key);
    if (!created) {
      const tasks = names.map((name) => this.#tasks.get(name)!);
      created = this.declare(tasks, "submitter").finally(() => this.#creating.delete(key));
      this.#creating.set(key, created);
    }
    await created;
  }

  /** Creates the event of a task. Returns false if no task has that name. */
  async createIfDeclared(event: string): Promise<boolean> {
    // A test node's own client has no tasks, but submits those of the application's.
    const routed = this.session.usesTestNode ? routedTasks().get(event) : undefined;
    const registry = this.#tasks.has(event) ? this : routed?.registry;
    await registry?.create([event]);
    return registry !== undefined;
  }

  async define(dryRun: boolean): Promise<TaskChanges> {
    const tasks = this.all;
    if (tasks.length === 0) throw noTasks();
    if (!dryRun) await declareQuotas(tasks);
    if (!dryRun && this.session.usesTestNode) await disableSampleWorker(this.session);
    return new TaskChanges(await this.#send("define", tasks, { dry_run: dryRun || undefined }));
  }

  async #send(
    route: string,
    definitions: TaskDefinition[],
    fields: object,
  ): Promise<TasksResponse> {
    // A schedule would add jobs that the test has not submitted.
    const omitted = this.session.usesTestNode && { schedule: undefined, time_zone: undefined };
    const tasks = definitions.map(({ declaration }) => ({ ...declaration, ...omitted }));
    const body = JSON.stringify({ tasks, ...fields });
    const request = { method: "POST", path: `/v1/tasks/${route}`, body } as const;
    const response: TasksResponse = await this.session.request(request);
    for (const warning of response.warnings ?? []) this.session.warnRarely(warning);
    return response;
  }
}

/** @internal */
export const noTasks = () =>
  new FermataError("this client has no tasks; import the modules that call its task() first");

/**
 * Throws unless two declarations of one name are the same task, or else one would run the other's jobs.
 * @internal
 */
export function checkSameTask(earlier: TaskDefinition, later: TaskDefinition): void {
  const problem = `task "${later.name}" is already declared`;
  if (fingerprint(earlier) !== fingerprint(later)) {
    throw new TypeError(`${problem}, with another handler or options`);
  }
  if (earlier.handler === later.handler || isReload(earlier.origin, later.origin)) return;
  throw new TypeError(
    `${problem}, with another function of the same source text, as a factory or wrapper makes; ` +
      "give each its own name, or declare it on a new client",
  );
}

/** Equal for a definition that runs again, as in a reload. */
const fingerprint = ({ declaration, handler, retryOn }: TaskDefinition) =>
  JSON.stringify([declaration, String(handler), retryOn?.map(({ name }) => name)]);

async function declareQuotas(tasks: TaskDefinition[]): Promise<void> {
  for (const { session, declaration } of tasks) {
    const { quota = "" } = declaration;
    await session.declared
      .withQuota(quota, () => Promise.resolve())
      .catch((error) => {
        // A worker's key may not declare a quota, even one that is stored as it is declared.
        if (!(error instanceof ApiError && error.status === 403)) throw error;
        session.warnRarely(
          `quota "${quota}": its declared limits are not checked: ${error.detail}`,
        );
      });
  }
}
