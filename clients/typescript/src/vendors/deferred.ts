// Meters of batches and background calls, whose usage arrives in a later request, in any process.
//
// The cluster keeps a total for each usage ID, so reading a result twice or in part is safe.
import { createHash } from "node:crypto";
import { rounded } from "../base/costs";
import { type Charge, type Cost, MONEY } from "../base/thread-messages";
import { count, find, RULES, text } from "../quotas/vendor-rules";
import type { PresetCost } from "./metered-cost";
import type { Billing, Meter } from "./meters";
import { mapAmounts, type ModelUsage, Tally, unitsOf } from "./tally";

const rules = RULES.deferred;
/** How many batches' output files are remembered, and how many items of a list are charged. */
const FILES_MAX = 10_000;
const LIST_ITEMS_MAX = 1000;
const FINAL_STATUS = new RegExp(rules.final_status);

function usageIdOf(host: string, vendorId: string): string {
  // Gemini has "batches/ID" in bodies.
  const name = `${host} ${vendorId.split("/").at(-1)}`;
  return createHash("sha256").update(name).digest("hex").slice(0, 32);
}

interface Batch {
  usageId: string;
  ifKnown: boolean;
  model: string;
}

/** The lines of an output file do not name their batch. */
const batchesByFile = new Map<string, Batch>();

class Total {
  readonly #cost: Cost = unitsOf([]);

  constructor(
    private readonly billing: Billing,
    private readonly call: ModelUsage,
  ) {
    if (billing.pricer) this.#cost[MONEY] = 0;
  }

  addResults(results: unknown[]): void {
    for (const result of results) {
      const tally = new Tally(this.billing.vendor);
      tally.read(result);
      this.add(tally);
    }
  }

  add(tally: Tally, calls = 1): void {
    if (!Object.values(tally.counts).some(Boolean)) return;
    const { pricer } = this.billing;
    for (const part of tally.parts({ ...this.call, model: tally.model ?? this.call.model })) {
      const cost: Cost = unitsOf([part]);
      // The sum of many calls would get the price of a long context.
      const mean = mapAmounts(part, (of) => of(part) / calls);
      if (pricer) cost[MONEY] = calls * pricer.billed(mean, this.call.model);
      this.#addCost(cost);
    }
    for (const part of tally.toolParts(this.call)) {
      this.#addCost({ ...unitsOf([part]), ...(pricer && { [MONEY]: pricer.billed(part) }) });
    }
  }

  #addCost(cost: Cost): void {
    for (const [unit, amount] of Object.entries(cost)) this.#cost[unit]! += amount;
  }

  charges(usageId: string, ifKnown: boolean): Charge[] {
    // Only a background call has an estimate to return.
    if (this.call.isBatch && !this.#cost.tokens) return [];
    const cost = Object.entries(this.#cost).map(([unit, it]) => [unit, rounded(it)] as const);
    return [{ usage_id: usageId, cost: Object.fromEntries(cost), if_known: ifKnown }];
  }
}

/** One batch or background call, as its object or its events describe it. */
class Work {
  readonly #tally: Tally;
  #final: unknown;

  constructor(
    private readonly billing: Billing,
    public id?: string,
  ) {
    this.#tally = new Tally(billing.vendor);
  }

  readonly read = (message: unknown): void => {
    this.id ??= text(message, rules.id);
    this.#tally.read(message);
    if (FINAL_STATUS.test(text(message, rules.status) ?? "")) this.#final = message;
  };

  get hasEnded(): boolean {
    return this.#final !== undefined;
  }

  get ranInForeground(): boolean {
    return find(this.#final, rules.background).includes(false);
  }

  /** Nothing until the work has ended, because a charge also ends the reservation. */
  charges({ ifKnown }: { ifKnown: boolean }): Charge[] {
    const { call } = this.billing;
    const final = this.#final;
    const ageS = ageOf(final);
    // The cluster may have forgotten that it has charged older work.
    if (!final || !this.id || this.ranInForeground || (ageS ?? 0) > rules.age_s_max) return [];
    const isDeferred = call.isBatch || find(final, rules.background).includes(true);
    const isUndated = ageS === undefined;
    const usageId = usageIdOf(call.host, this.id);
    const model = call.model || (text(final, RULES.result.model) ?? "").replace(/^models\//, "");
    const file = text(final, rules.output_file);
    if (file) batchesByFile.set(usageIdOf(call.host, file), { usageId, ifKnown: isUndated, model });
    if (batchesByFile.size > FILES_MAX) batchesByFile.delete(batchesByFile.keys().next().value!);
    const total = new Total(this.billing, { ...call, model });
    total.add(this.#tally, count(final, rules.calls) || 1);
    total.addResults(find(final, rules.inline_results));
    return total.charges(usageId, ifKnown || !isDeferred || isUndated);
  }
}

const ageOf = (work: unknown) =>
  find(work, rules.created)
    .map(
      (at) =>
        Date.now() / 1000 - (typeof at === "string" ? Date.parse(at) / 1000 : Number(at ?? NaN)),
    )
    .find(Number.isFinite);

/** Adds to the meter of the request itself. */
function extended(
  own: Meter,
  read: Meter["read"],
  extend: (cost: PresetCost) => PresetCost,
): Meter {
  return {
    estimate: own.estimate,
    skims: true,
    read,
    get refusal() {
      return own.refusal;
    },
    unanswered: own.unanswered?.bind(own),
    result(status, isStream, ending) {
      const cost = own.result(status, isStream, ending);
      return status < 300 ? extend(cost) : cost;
    },
  };
}

/**
 * Starts work, and leaves its estimate with the cluster under the vendor's ID.
 * @internal
 */
export function startMeter(own: Meter, billing: Billing): Meter {
  const work = new Work(billing);
  const read = (message: unknown) => {
    own.read?.(message);
    work.read(message);
  };
  return extended(own, read, (cost) => {
    if (!work.id || work.ranInForeground) return cost;
    return {
      // Stopping the stream does not stop the work.
      ...(work.hasEnded ? cost : own.estimate),
      usageId: usageIdOf(billing.call.host, work.id),
      // Its own result is charged under that ID, even if it is a trial.
      charges: [
        ...(cost.charges ?? []).filter((it) => it.if_known),
        ...work.charges({ ifKnown: true }),
      ],
    };
  });
}

function objectMeter(own: Meter, work: Work): Meter {
  const extend = (cost: PresetCost) => ({ ...cost, charges: work.charges({ ifKnown: false }) });
  return extended(own, work.read, extend);
}

function listMeter(own: Meter, billing: Billing): Meter {
  const charges: Charge[] = [];
  const read = (message: unknown) => {
    for (const item of find(message, rules.list_items).slice(0, LIST_ITEMS_MAX - charges.length)) {
      const work = new Work(billing);
      work.read(item);
      // A list also has the batches of the account's other applications.
      charges.push(...work.charges({ ifKnown: true }));
    }
  };
  return extended(own, read, (cost) => ({ ...cost, charges }));
}

function linesMeter(own: Meter, billing: Billing, { usageId, ifKnown, model }: Batch): Meter {
  const total = new Total(billing, { ...billing.call, model });
  const read = (line: unknown) => total.addResults(find(line, billing.vendor.result_in_line));
  const extend = (cost: PresetCost) => ({ ...cost, charges: total.charges(usageId, ifKnown) });
  return { ...extended(own, read, extend), readsLines: true };
}

/**
 * The meter of a request that runs no model, but whose response may state earlier work's usage.
 * @internal
 */
export function readerMeter(
  own: Meter,
  { vendor, pricer, call }: Billing,
  method: string,
  path: string,
): Meter {
  for (const [kind, pattern] of Object.entries(vendor.reads)) {
    const [match, id = ""] = new RegExp(pattern).exec(path) ?? [];
    if (!match) continue;
    const billing = { vendor, pricer, call: { ...call, isBatch: kind !== "background" } };
    if (kind === "list") return listMeter(own, billing);
    const usageId = usageIdOf(call.host, id);
    if (kind === "background" && method === "DELETE") {
      // Nobody can read the result any more, so its reservation ends. Its estimate stays charged.
      const charges = [{ usage_id: usageId, cost: {}, if_known: true }];
      return extended(own, undefined, (cost) => ({ ...cost, charges }));
    }
    if (kind === "background" || kind === "batch") return objectMeter(own, new Work(billing, id));
    const batch =
      kind === "results" ? { usageId, ifKnown: false, model: "" } : batchesByFile.get(usageId);
    if (batch) return linesMeter(own, billing, batch);
  }
  return own;
}
