export interface TaskResult {
  name: string;
  result: "created" | "updated" | "unchanged";
  /** Such as `max: 5 -> 3`. */
  changes: string[];
}

/** @internal */
export interface TasksResponse {
  tasks: TaskResult[];
  warnings?: string[];
  task_versions?: string[];
}

/** What `defineTasks` has changed, or would change. Its string form is a list for people. */
export class TaskChanges {
  readonly tasks: readonly TaskResult[];
  /** They name each event whose task is gone, for example. These are also logged. */
  readonly warnings: readonly string[];

  /** @internal */
  constructor(response: TasksResponse) {
    this.tasks = response.tasks.map(({ name, result, changes = [] }) => ({
      name,
      result,
      changes,
    }));
    this.warnings = response.warnings ?? [];
  }

  toString(): string {
    const lines = this.tasks.flatMap(({ name, result, changes }) => [
      `${name}: ${result}`,
      ...changes.map((change) => `  ${change}`),
    ]);
    return [...lines, ...this.warnings.map((warning) => `warning: ${warning}`)].join("\n");
  }
}
