import type { ChildCounts, Job } from "./api/types";
import { list, number } from "./format";

/** Such a job is `active` and still names its last worker, but nothing of its own runs. */
export const waitsForChildren = ({ state, child_counts }: Pick<Job, "state" | "child_counts">) =>
  state === "active" && child_counts != null;

export const endedCount = ({ succeeded, failed }: ChildCounts) => succeeded + failed;

export const describeOutcomes = ({ succeeded, failed }: ChildCounts) =>
  list(succeeded && `${number(succeeded)} succeeded`, failed && `${number(failed)} failed`);
