// What the client keeps of a declared task.
import type { Session } from "../cluster/session";
import type { RunningJob } from "../jobs/running-job";
import type { Origin } from "./sources";

export type ErrorClass = abstract new (...args: never[]) => unknown;

/** A task with any params and value. */
export interface AnyTask {
  (...args: never[]): unknown;
  readonly name: string;
  submit(...args: never[]): unknown;
}

/**
 * A task in the form of the HTTP API.
 * @internal
 */
export interface Declaration {
  name: string;
  key?: string;
  quota?: string;
  [field: string]: unknown;
}

/** @internal */
export interface TaskDefinition {
  name: string;
  declaration: Declaration;
  handler: (params: unknown, job: RunningJob) => unknown;
  retryOn: readonly ErrorClass[] | undefined;
  /** Of the client that has declared it. */
  session: Session;
  origin: Origin;
}

/** @internal */
export const definitions = new WeakMap<object, TaskDefinition>();

/**
 * Returns undefined for anything but a task.
 * @internal
 */
export const definitionOf = (task: unknown) => definitions.get(task as object);
