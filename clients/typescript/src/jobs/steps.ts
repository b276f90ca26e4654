// The earlier steps of a workflow, as a later one reads them.
import { checkNoOptions } from "../base/options";
import { type ChildCounts, jobPath, type JobView } from "../base/thread-messages";
import type { Session } from "../cluster/session";
import { childrenOf, type Job, readValue } from "./job";

export type StepResult = "succeeded" | "failed" | "cancelled" | "skipped";

/** A step that has ended, in this run or in one that it reruns. */
export interface Step {
  readonly result: StepResult;
  readonly succeeded: boolean;
  /** Why it failed. */
  readonly error: string | undefined;
  readonly childCounts: ChildCounts | undefined;
  /** Like a job's `value`, it throws unless the step succeeded and its value was stored. */
  readonly value: Job["value"];
  /** Its children in the order of spawning. */
  children(): AsyncIterable<Job>;
}

interface StepView extends Pick<JobView, "error" | "value" | "value_error" | "child_counts"> {
  result: StepResult;
}

class EarlierStep implements Step {
  readonly result: StepResult;
  readonly succeeded: boolean;
  readonly error: string | undefined;
  readonly childCounts: ChildCounts | undefined;
  readonly #node: string;
  readonly #view: StepView;
  readonly #children: () => AsyncIterable<Job>;

  constructor(node: string, view: StepView, children: () => AsyncIterable<Job>) {
    this.result = view.result;
    this.succeeded = view.result === "succeeded";
    this.error = view.error;
    this.childCounts = view.child_counts;
    [this.#node, this.#view, this.#children] = [node, view, children];
  }

  get value(): unknown {
    const failure = this.succeeded ? undefined : (this.error ?? this.result);
    return readValue(`step "${this.#node}"`, failure, this.#view);
  }

  children(options?: unknown): AsyncIterable<Job> {
    checkNoOptions(options);
    return this.#children();
  }
}

/**
 * Reads through the ID of the running step, whose attempt gives the worker's key that right.
 * @internal
 */
export async function readSteps(session: Session, job: string): Promise<Record<string, Step>> {
  const request = { method: "GET", path: `${jobPath(job)}/steps` } as const;
  const { steps } = await session.requestForAttempt<{ steps: Record<string, StepView> }>(request);
  return Object.fromEntries(
    Object.entries(steps).map(([node, view]) => [
      node,
      new EarlierStep(node, view, () => childrenOf(session, job, node)),
    ]),
  );
}
