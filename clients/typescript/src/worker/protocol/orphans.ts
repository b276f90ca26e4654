// Ends the commands whose shell a handler has killed at a stop, before its job's slot is free.
//
// Nothing says which job a process belongs to, and a child that still runs may be one that all jobs
// share. So only a process that has lost its parent since the stop is ended.
import { now } from "../../base/time";
import { descendants, endProcesses, type Parents, withDescendants } from "../handlers/descendants";

/** How long a killed shell may take to end. Stops within this time also share one search. */
const DELAY_MS = 100;

export class Orphans {
  #parents: Parents = new Map();
  #searchedAt = -Infinity;

  constructor(private readonly mark: string) {}

  /** The processes that the worker's children have started. */
  atRisk(): Parents {
    if (now() >= this.#searchedAt + DELAY_MS && process.platform === "linux") {
      const found = descendants(this.mark);
      this.#parents = new Map(found.entries().filter(([, parent]) => found.has(parent)));
      this.#searchedAt = now();
    }
    return this.#parents;
  }

  end(atRisk: Parents, then: () => void): void {
    setTimeout(() => {
      endProcesses(() => {
        const found = descendants(this.mark);
        const isOrphan = (pid: number) => atRisk.has(pid) && atRisk.get(pid) !== found.get(pid);
        return withDescendants(found.keys().filter(isOrphan), found);
      });
      then();
    }, DELAY_MS);
  }
}
