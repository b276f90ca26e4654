// Turns a call's usage into money, with a table, a function or the package genai-prices.
import { randomUUID } from "node:crypto";
import { COST_MAX, rounded } from "../base/costs";
import { pick } from "../base/json";
import { type Charge, MONEY } from "../base/thread-messages";
import { shown } from "../errors";
import { RULES, sum } from "../quotas/vendor-rules";
import { aliasKey, findAlias, type Finding, learnAlias, trialWaitMs } from "./aliases";
import { loadAutoPrices } from "./auto-prices";
import { KINDS, type ModelUsage, UNMEASURED_IMAGES } from "./tally";

const UNPAID_PER_NAME_MAX = 64;

/** Dollars per million tokens. A kind that is left out costs as much as `input`. */
export interface Price {
  input: number;
  cachedInput?: number | undefined;
  cacheWrite?: number | undefined;
  output?: number | undefined;
}

/** Returns a call's dollars, or nothing if it has no price. */
export type PriceFunction = (usage: ModelUsage) => number | null | undefined;

export type Prices = Readonly<Record<string, Price>> | PriceFunction | "auto";

/** Looks up the model, then its name without a date, then `*`. */
export function forModel<T>(values: Readonly<Record<string, T>>, model?: string): T | undefined {
  const names = model ? [model, model.replace(new RegExp(RULES.model_version), "")] : [];
  const name = [...names, "*"].find((name) => Object.hasOwn(values, name));
  return name === undefined ? undefined : values[name];
}

function checkTable(prices: Readonly<Record<string, Price>>): void {
  if (typeof prices !== "object" || prices === null) {
    throw new TypeError(
      'invalid prices: expected prices by model, such as { big: { input: 2.5 } }, "auto" or a function',
    );
  }
  for (const [model, price] of Object.entries(prices)) {
    const isDollars = ([kind, dollars]: [string, unknown]) =>
      dollars === undefined ||
      (KINDS.some((it) => it === kind) && Number.isFinite(dollars) && (dollars as number) >= 0);
    if (price?.input === undefined || !Object.entries(price).every(isDollars)) {
      throw new RangeError(
        `invalid prices.${model}: got ${shown(price)}, expected dollars per million tokens for ` +
          `input, and optionally ${KINDS.slice(1).join(", ")}`,
      );
    }
  }
}

/** @internal */
export class Pricer {
  readonly isAuto: boolean;
  readonly #function: PriceFunction | undefined;
  readonly #table: Readonly<Record<string, Price>> = {};

  constructor(
    prices: Prices,
    provider: string,
    private readonly warnOnce: (message: string) => void,
  ) {
    this.isAuto = prices === "auto";
    if (prices === "auto") this.#function = loadAutoPrices(provider);
    else if (typeof prices === "function") this.#function = prices;
    else this.#table = prices;
    checkTable(this.#table);
  }

  /** Whether a trial call is due, which could reveal a price. A table is complete as it is. */
  isUntried(call: ModelUsage): boolean {
    return this.#function !== undefined && trialWaitMs(aliasKey(call)) === 0;
  }

  learn(call: ModelUsage, finding: Finding): void {
    if (this.#function) learnAlias(call, finding);
  }

  noPriceMessage(call: ModelUsage): string {
    const { model } = call;
    const name = shown(model || undefined);
    if (!this.#function) return `prices has no entry for the model ${name}`;
    const waitS = Math.ceil(trialWaitMs(aliasKey(call)) / 1000);
    const cause =
      waitS < Infinity
        ? `its trial call got no complete response, so it is refused for ${waitS} s more`
        : "its first call revealed none";
    return (
      `the model ${name} has no price, and ${cause}; set prices to dollars ` +
      `per million tokens, such as { ${shown(model || "*")}: { input: 2.5, output: 10 } }, ` +
      "or to a function that knows the model"
    );
  }

  /** Prices a name as the most expensive model that has served it, or by its stated costs. */
  expected(usage: ModelUsage): number | undefined {
    const own = this.microusd(usage);
    const alias = this.#function && findAlias(usage);
    // The user's own price for a name stands.
    if (!alias || (own !== undefined && !this.isAuto)) return own;
    const served = alias.models.map((model) => this.microusd({ ...usage, model }));
    const prices = [own, ...served].filter((price) => price !== undefined);
    if (prices.length > 0) return Math.max(...prices);
    return this.isAuto ? alias.statedMicrousd : undefined;
  }

  highest(cases: ModelUsage[]): number | undefined {
    const prices = cases.map((it) => this.expected(it)).filter((price) => price !== undefined);
    return prices.length > 0 ? rounded(Math.max(...prices)) : undefined;
  }

  /**
   * Keeps a trial until it has a price. The charge ties its ID to its own quota and tenant.
   * @internal
   */
  postpone(call: ModelUsage, cases: ModelUsage[]): Charge {
    const id = randomUUID();
    const unpaid = findAlias(call)?.unpaid;
    if (unpaid && unpaid.size < UNPAID_PER_NAME_MAX) unpaid.set(id, cases);
    this.warnOnce(
      `a call of the model ${shown(call.model)} got no complete response and has no price yet, ` +
        "so it counts no microusd until a later call of this process reveals one",
    );
    return { usage_id: id, cost: { [MONEY]: 0 }, if_known: false };
  }

  /**
   * The charges of the trials that have a price now.
   * @internal
   */
  chargePostponed(call: ModelUsage): Charge[] {
    const unpaid = findAlias(call)?.unpaid;
    return [...(unpaid ?? [])].flatMap(([id, cases]) => {
      const microusd = this.highest(cases);
      if (microusd === undefined) return [];
      unpaid?.delete(id);
      return [{ usage_id: id, cost: { [MONEY]: microusd }, if_known: true }];
    });
  }

  isFree(call: ModelUsage): boolean {
    // Some models are billed only by time.
    const details = { audio_seconds: 60, input_audio_seconds: 60 };
    return this.microusd({ ...call, input: 1e6, output: 1e6, details }) === 0;
  }

  microusd(usage: ModelUsage): number | undefined {
    if (!this.#function) {
      const price = forModel(this.#table, usage.model);
      const amounts = price && KINDS.map((kind) => usage[kind] * (price[kind] ?? price.input));
      return amounts && Math.min(sum(amounts), COST_MAX);
    }
    try {
      const dollars = this.#function(usage);
      if (dollars === undefined || dollars === null) return undefined;
      if (!Number.isFinite(dollars) || dollars < 0) throw new RangeError("expected dollars");
      return Math.min(dollars * 1e6, COST_MAX);
    } catch (error) {
      // The response may be paid for already. The error's text could differ for every call.
      const type = String(pick(error, "name"));
      this.warnOnce(`prices gave no dollars for the model ${shown(usage.model)}: ${type}`);
      const hasDetails = Object.keys(usage.details).length > 0;
      return hasDetails ? this.microusd({ ...usage, details: {} }) : undefined;
    }
  }

  /** Prices actual usage, and warns of what has no price. A request and its result each name a model. */
  billed(usage: ModelUsage, otherName?: string): number {
    const names = new Set([usage.model, otherName || usage.model]);
    for (const model of names) {
      const named = { ...usage, model };
      const microusd = this.microusd(named);
      if (microusd === undefined) continue;
      for (const [feature, without] of this.#surcharges(named)) {
        if (microusd === 0 || this.microusd(without) !== microusd) continue;
        this.warnOnce(
          `no price for ${feature} of the model ${shown(model)}; using its token prices`,
        );
      }
      return microusd;
    }
    for (const model of names) {
      const microusd = this.expected({ ...usage, model });
      if (microusd !== undefined) return microusd;
    }
    this.warnOnce(`no price for the model ${shown(usage.model)}, so its calls count no microusd`);
    return 0;
  }

  /** Each feature that should change the price, and the usage without it. */
  *#surcharges(usage: ModelUsage): Iterable<[feature: string, without: ModelUsage]> {
    const { isBatch, serviceTier, details } = usage;
    if (details[UNMEASURED_IMAGES]) {
      yield [UNMEASURED_IMAGES, { ...usage, details: { ...details, [UNMEASURED_IMAGES]: 0 } }];
    }
    if (this.#function && !this.isAuto) return;
    if (isBatch && this.isAuto) yield ["batches", { ...usage, isBatch: false }];
    else if (serviceTier) yield [`the tier ${serviceTier}`, { ...usage, serviceTier: undefined }];
    const { surcharges, not_in_tables } = RULES.prices;
    for (const name of this.isAuto ? surcharges : [...surcharges, ...not_in_tables]) {
      if (details[name]) yield [name, { ...usage, details: { ...details, [name]: 0 } }];
    }
  }
}
