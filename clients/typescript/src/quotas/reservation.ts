// Chooses a submission's `cost_max`: the worst case for budgets, and 0 for what the call cannot spend.
import { type Cost, MONEY, type PresetCost } from "../base/thread-messages";
import { formatAmount } from "../base/wording";
import { budgetUnits, type Definition, limitedUnits } from "../cluster/definitions";
import { ApiError } from "../errors";

export const ADVICE = "lower the request's maximum output, or pass reserveMax: false";

export class Reservation {
  readonly warnings: string[] = [];
  /** A request does not wait behind those that need these units. */
  readonly freeUnits: string[];
  readonly #worst: Map<string, number>;
  readonly #stated: Cost;
  /** The worst case that the last submission holds, in budgets or in other rates of money. */
  #held: Cost = {};

  constructor(
    private readonly quota: string,
    { worst = {}, statedWorst = {} }: PresetCost,
  ) {
    this.#worst = new Map(Object.entries(worst));
    this.#stated = statedWorst;
    this.freeUnits = Object.keys(worst).filter((unit) => worst[unit] === 0);
  }

  choose(cost: Cost, definition: Definition): Cost | undefined {
    const budgets = budgetUnits(definition);
    const limited = limitedUnits(definition);
    const chosen = [...this.#worst].filter(([unit, amount]) => {
      const isFree = limited.includes(unit) && amount === 0 && cost[unit] === 0;
      return isFree || (budgets.includes(unit) && amount > (cost[unit] ?? 0));
    });
    this.#held = { [MONEY]: cost[MONEY] ?? 0, ...Object.fromEntries(chosen) };
    return chosen.length > 0 ? Object.fromEntries(chosen) : undefined;
  }

  /** Raises the bill, but not the short rates of tokens, which one long maximum would block. */
  atLeastHeld(cost: PresetCost): PresetCost {
    const units = { ...cost.units };
    const shortTerm = { ...cost.shortTerm };
    for (const [unit, held] of Object.entries(this.#held)) {
      const seen = units[unit] ?? 0;
      if (held <= seen) continue;
      units[unit] = held;
      if (unit !== MONEY) shortTerm[unit] ??= seen;
    }
    return { ...cost, units, shortTerm };
  }

  /** Returns whether to submit again. Only the cluster knows a budget's plan, credits and override. */
  lower(error: unknown): boolean {
    if (!(error instanceof ApiError)) return false;
    const [field, unit = ""] = error.field?.split(".") ?? [];
    const rejected = this.#worst.get(unit);
    if (field !== "cost_max" || rejected === undefined) return false;
    this.#worst.delete(unit);
    const stated = this.#stated[unit];
    if (stated === undefined) return true;
    if (stated < rejected) {
      this.#worst.set(unit, stated);
    } else if (unit === MONEY) {
      const detail = `the call's worst case of ${formatAmount(stated, unit)} exceeds a whole budget`;
      throw new ApiError(429, "over_budget", `${detail} (${error.detail}); ${ADVICE}`);
    } else {
      this.warnings.push(
        `quota "${this.quota}": a call's worst case exceeds a whole budget of ${unit}, ` +
          `so only its estimate is reserved; ${ADVICE}`,
      );
    }
    return true;
  }
}
