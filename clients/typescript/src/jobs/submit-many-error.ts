import { FermataError } from "../errors";
import type { Job } from "./job";

/** Some items of `submitMany` have failed. The others are jobs, so do not repeat the whole list. */
export class SubmitManyError extends FermataError {
  override name = "SubmitManyError";
  /** The job or the error of each item, in order. */
  declare readonly outcomes: (Job | FermataError)[];

  constructor(outcomes: (Job | FermataError)[]) {
    const errors = outcomes.filter((it) => it instanceof FermataError);
    const [cause] = errors;
    const counts = `${errors.length} of ${outcomes.length} submissions failed`;
    super(`${counts}; the first: ${cause?.message}`, { cause });
    // Not enumerable, or a log of this error would list the jobs.
    Object.defineProperty(this, "outcomes", { value: outcomes });
  }
}
