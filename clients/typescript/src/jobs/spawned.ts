// Collects the children of an attempt. They are sent once its handler has succeeded.
import { checkCost } from "../base/costs";
import { withJson } from "../base/json";
import { checkOptions } from "../base/options";
import { encodeParams } from "../base/params";
import type { Cost } from "../base/thread-messages";
import { delaySeconds } from "../base/time";
import { inContext } from "../context/defaults";
import { FermataError, shown } from "../errors";

const CHILDREN_MAX = 100_000;
const PARAMS_BYTES_MAX = 65_536;
const PRIORITY_MAX = 100;

export interface SpawnOptions {
  /** Default: the event's. */
  params?: object | undefined;
  /** Default: the event's, or else the parent's. */
  tenant?: string | undefined;
  cost?: Cost | undefined;
  /** Default: the event's, or else the parent's. */
  priority?: number | undefined;
  /** From the end of the parent's attempt, rounded up to whole seconds. A negative one means at once. */
  delayMs?: number | undefined;
}
/** @internal */
export const SPAWN_OPTIONS = ["params", "tenant", "cost", "priority", "delayMs"];

/** A child in the form of the HTTP API. */
export interface SpawnedChild extends Omit<SpawnOptions, "delayMs"> {
  event: string;
  delay_s?: number;
}

/** @internal */
export class Spawns {
  /** JSON texts, so that a later change of the params has no effect. */
  readonly children: string[] = [];
  /** The first error. It fails the attempt even if the handler catches it. */
  failure: { error: unknown } | undefined;

  constructor(private readonly skipsDelays = false) {}

  /** `readOptions` may throw too. */
  add(event: string, readOptions: () => SpawnOptions): void {
    try {
      if (this.children.length === CHILDREN_MAX) {
        throw new FermataError(`a job can spawn at most ${CHILDREN_MAX} children`);
      }
      this.children.push(encodeChild(event, readOptions(), this.skipsDelays));
    } catch (error) {
      this.failure ??= { error };
      throw error;
    }
  }
}

function encodeChild(event: string, given: SpawnOptions, skipsDelay: boolean): string {
  if (typeof event !== "string" || !event) {
    throw new TypeError(`invalid event: got ${shown(event)}, expected the ID of an event`);
  }
  if ((given as { dedupKey?: unknown } | null)?.dedupKey !== undefined) {
    throw new TypeError(
      "invalid dedupKey: a child cannot have one, since it could join another job",
    );
  }
  checkOptions(given, SPAWN_OPTIONS);
  const options = inContext(given);
  // The context may have `NO_TENANT`, which a child cannot.
  if (options !== given) checkOptions(options, SPAWN_OPTIONS);
  const { params, tenant, cost, priority } = options;
  if (priority != null && !(Number.isInteger(priority) && Math.abs(priority) <= PRIORITY_MAX)) {
    throw new RangeError(`invalid priority: got ${priority}, expected an integer from -100 to 100`);
  }
  const fields = { event, tenant, cost: cost ? checkCost(cost) : undefined, priority };
  const delay = delaySeconds("delayMs", options.delayMs);
  const json = encodeParams(params, PARAMS_BYTES_MAX);
  return withJson({ ...fields, delay_s: skipsDelay ? undefined : delay }, "params", json);
}
