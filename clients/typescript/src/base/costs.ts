import { shown } from "../errors";
import { isRecord } from "./options";
import type { Cost } from "./thread-messages";

export const COST_MAX = 1e12;

export const rounded = (amount: number) => Math.min(Math.round(amount), COST_MAX);

/** Validates a cost and rounds it up to whole units. */
export function checkCost(cost: Cost): Cost {
  if (!isRecord(cost)) {
    throw new TypeError("invalid cost: expected amounts by unit, such as { tokens: 1200 }");
  }
  // A spread, because assigning a unit named `__proto__` to a new object would drop it.
  const whole = { ...cost };
  for (const unit of Object.keys(whole)) {
    const amount = whole[unit];
    if (typeof amount !== "number" || !(amount >= 0 && amount <= COST_MAX)) {
      throw new RangeError(
        `invalid cost.${unit}: got ${shown(amount)}, expected a number from 0 to 10^12`,
      );
    }
    whole[unit] = Math.ceil(amount);
  }
  return whole;
}
