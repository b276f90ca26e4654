// A preset's cost for one request, and its part in a permit. The leader fits it to the quota.
import { MONEY } from "../base/thread-messages";
import type { Charge, Cost, Estimate, Fitted, Settlement } from "../base/thread-messages";
import { ApiError } from "../errors";
import type { CostSource } from "../quotas/cost-source";

const ADVICE = "lower the request's maximum output, or pass reserveMax: false";

/** What a preset counts for one request, before it is fitted to the quota. */
export interface PresetCost {
  units: Cost;
  /** What the vendor's limiter counts, where that is not the actual use. */
  shortTerm?: Cost;
  /** The error if the quota counts money. */
  unpriced?: string;
  /** The key of a model's name whose price a trial call may still reveal. */
  untried?: string;
  /** The warning if the quota counts any of the units. */
  unmetered?: string;
  /** A batch is charged when its result is read. */
  isBatch?: boolean;
  /** The most that the request may cost. 0 means that it cannot spend the unit. */
  worst?: Cost;
  /** The part of that which follows from the request's own maximum, and is no guess. */
  statedWorst?: Cost;
  /** The vendor may have done more work than the client saw, so budgets keep what they reserved. */
  isUnknown?: boolean;
  /** Set if the work goes on at the vendor. */
  usageId?: string;
  /** What the response says about such work. */
  charges?: Charge[];
}

const unlessEmpty = (cost: Cost = {}) => (Object.keys(cost).length > 0 ? cost : undefined);

export class MeteredCost implements CostSource {
  actual: PresetCost | undefined;

  constructor(
    private readonly quota: string,
    private readonly estimated: PresetCost,
  ) {}

  estimate(): Estimate {
    const { units, worst = {}, shortTerm, statedWorst, unpriced } = this.estimated;
    const fit = {
      short_term: unlessEmpty(shortTerm),
      stated_max: unlessEmpty(statedWorst),
      unknown: unpriced ? [MONEY] : undefined,
    };
    return {
      fields: { cost: unlessEmpty(units), cost_max: unlessEmpty(worst), fit },
      // A request does not wait behind those that need the units which it cannot spend.
      group: Object.keys(worst)
        .filter((unit) => worst[unit] === 0)
        .join(),
      advice: ADVICE,
    };
  }

  /** A limit that the preset cannot count must not look enforced. */
  warningsAbout({ units: limits = {}, unreserved = [] }: Fitted): string[] {
    const { units, unmetered, isBatch } = this.estimated;
    const name = `quota "${this.quota}"`;
    const estimated = Object.keys(units);
    const defined = Object.keys(limits).filter((unit) => unit !== "requests");
    const filled = defined.filter((unit) => estimated.includes(unit));
    const unfilled = defined.filter((unit) => !estimated.includes(unit));
    const warnings = [];
    if (unmetered && filled.length > 0) warnings.push(`${name}: ${unmetered}`);
    if (isBatch && filled.some((unit) => limits[unit] === "budget")) {
      warnings.push(
        `${name}: a batch is charged only when its result is read, so it can overspend a budget`,
      );
    }
    if (unfilled.length > 0) {
      warnings.push(
        `${name} counts ${unfilled.join(", ")}, but the estimate has ` +
          `${estimated.join(", ") || "no units"}, so each request costs only 1 there; ` +
          `give ${unfilled.includes(MONEY) ? "prices" : "a cost"}`,
      );
    }
    for (const unit of unreserved) {
      warnings.push(
        `${name}: a call's worst case exceeds a whole budget of ${unit}, ` +
          `so only its estimate is reserved; ${ADVICE}`,
      );
    }
    return warnings;
  }

  explainRejection(error: unknown): unknown {
    if (!(error instanceof ApiError)) return error;
    const { unpriced, statedWorst } = this.estimated;
    if (error.field === "fit.unknown") {
      return new ApiError(
        400,
        "no_price",
        `quota "${this.quota}" counts ${MONEY}, but ${unpriced}`,
      );
    }
    const worst = statedWorst?.[MONEY];
    if (error.field !== `cost_max.${MONEY}` || !worst) return error;
    const detail = `the call's worst case of ${formatDollars(worst)} exceeds a whole budget`;
    return new ApiError(429, "over_budget", `${detail} (${error.detail}); ${ADVICE}`);
  }

  settlement(): Settlement {
    const { units, shortTerm, isUnknown, usageId, charges } = this.actual ?? {
      ...this.estimated,
      isUnknown: true,
    };
    const fit = { short_term: unlessEmpty(shortTerm), incomplete: isUnknown || undefined };
    return { cost: unlessEmpty(units), fit, usageId, charges };
  }

  reset(): void {
    this.actual = undefined;
  }
}

/** Truncated to cents from $1, as in the cluster's messages. */
export function formatDollars(microusd: number): string {
  const dollars = Math.floor(microusd / 1e6);
  const micros = String(microusd % 1e6).padStart(6, "0");
  const decimals = micros.slice(0, dollars ? 2 : 6).replace(/0+$/, "");
  return `$${dollars.toLocaleString("en-US")}${decimals && `.${decimals.padEnd(2, "0")}`}`;
}
