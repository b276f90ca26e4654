// Settings that the user gives for each model.
import { shown } from "./errors";
import { RULES } from "./vendors";

/** Dollars per million tokens. A kind that is left out costs as much as `input`. */
export interface Price {
  input: number;
  cachedInput?: number;
  cacheWrite?: number;
  output?: number;
}

const KINDS = ["input", "cachedInput", "cacheWrite", "output"];

/** Looks up the model, then its name without a date, then `*`. */
export function forModel<T>(values: Readonly<Record<string, T>>, model?: string): T | undefined {
  const names = model ? [model, model.replace(new RegExp(RULES.model_version), "")] : [];
  const name = [...names, "*"].find((name) => Object.hasOwn(values, name));
  return name === undefined ? undefined : values[name];
}

export function checkPrices(prices: Readonly<Record<string, Price>>): void {
  if (typeof prices !== "object" || prices === null) {
    throw new TypeError(
      "invalid prices: expected prices by model, such as { big: { input: 2.5 } }",
    );
  }
  for (const [model, price] of Object.entries(prices)) {
    const isDollars = ([kind, dollars]: [string, unknown]) =>
      dollars === undefined ||
      (KINDS.includes(kind) && Number.isFinite(dollars) && (dollars as number) >= 0);
    if (price?.input === undefined || !Object.entries(price).every(isDollars)) {
      throw new RangeError(
        `invalid prices.${model}: got ${shown(price)}, expected dollars per million tokens for ` +
          `input, and optionally ${KINDS.slice(1).join(", ")}`,
      );
    }
  }
}
