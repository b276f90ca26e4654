// Decides whether a permit may borrow the slot of another quota's permit.
import type { Lending, Nesting } from "../protocol";
import { now } from "../time";
import type { Cluster } from "./cluster";
import { Signal } from "./signal";
import { CLEANUP_MS, until } from "./tasks";
import { type Definition, lineage } from "./units";

/** Even a permit that may not wait gets this long to read the definitions. */
const LOOKUP_MS_MIN = 500;

export function lendingQuotas(cluster: Cluster, nesting: Nesting, signal: Signal) {
  // Other calls share the reads, so an abort only ends the wait for them.
  const wait = (signal: Signal) =>
    new Promise<Lending>((resolve, reject) => {
      signal.onAbort(reject);
      lookUp(cluster, nesting).then(resolve, reject);
    });
  return until(Math.max(nesting.deadline, now() + LOOKUP_MS_MIN), signal, wait);
}

async function lookUp({ definitions }: Cluster, { quota, outer, isDeclared }: Nesting) {
  let definition = await definitions.get(quota);
  if (!definition && isDeclared) {
    // Unlike `get`, this throws `unknown_pool`, upon which the caller creates the quota.
    const read = (signal: Signal) => definitions.read(quota, signal);
    definition = await until(now() + CLEANUP_MS, new Signal(), read);
  }
  const needed = limited(definition);
  const lending: Lending = { quotas: [], warnings: [] };
  for (const name of needed.length > 0 ? outer : []) {
    const held = limited(await definitions.get(name));
    const shared = needed.find((it) => held.includes(it));
    const missing = needed.find((it) => !held.includes(it));
    if (!missing) lending.quotas.push(name);
    else if (shared) {
      lending.warnings.push(
        `a permit of quota "${quota}" inside one of "${name}" can deadlock: both need a slot of ` +
          `"${shared}", and the \`max\` of "${missing}" prevents borrowing; take ` +
          `the outer permit from "${quota}", release it first, or remove that \`max\``,
      );
    }
  }
  return lending;
}

const hasMax = (quota: Definition) =>
  [quota, quota.per_tenant, ...Object.values(quota.plans ?? {})].some(
    (limits) => limits?.max != null,
  );

/** The quotas of a lineage that have a concurrency limit. */
const limited = (definition: Definition = {}) =>
  lineage(definition)
    .filter(hasMax)
    .map(({ name }) => name);
