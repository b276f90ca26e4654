// Meters follow one attempt of a request, and know at each moment what it has cost.
import { checkCost, rounded } from "../base/costs";
import { type Charge, type Cost, MONEY } from "../base/thread-messages";
import { find, RULES, sum, type Vendor } from "../quotas/vendor-rules";
import { aliasKey } from "./aliases";
import { History, NO_PROMPT, type Prompt, reserved } from "./estimates";
import type { PresetCost } from "./metered-cost";
import type { Pricer } from "./prices";
import { streamVerdict, type Verdict } from "./refusals";
import { type ModelUsage, Tally, unitsOf } from "./tally";

/** @internal */
export interface Meter {
  readonly estimate: PresetCost;
  /** Gets the JSON body, or each event of a stream. */
  readonly read: ((message: unknown) => void) | undefined;
  /** Whether it needs only the fields that vendors.json names. */
  readonly skims?: boolean;
  /** Whether the body is JSON Lines, whatever its content type. */
  readonly readsLines?: boolean;
  /** Set if a successful response turned out to be a refusal. */
  readonly refusal?: Verdict;
  /** The cost of a request that got no response in this time, but may have done its work. */
  unanswered?(waitedMs: number): PresetCost;
  result(status: number, isStream: boolean, ending: Ending): PresetCost;
}

/** How a body ended. Unlike a caller's stop, a timeout or failure may not have ended the work. */
export type Ending = "complete" | "stopped" | "broken";

/**
 * The cost of a request that did no work. If sent, it still counts as a request.
 * @internal
 */
export function refund({ estimate }: Meter, wasSent: boolean): PresetCost {
  const units = Object.fromEntries(Object.keys(estimate.units).map((unit) => [unit, 0]));
  return { units: { ...units, requests: Number(wasSent) } };
}

/**
 * Counts with the functions of a user's preset. The estimate stands unless `usage` replaces it.
 * @internal
 */
export function presetMeter(
  estimate: Cost,
  usage: ((estimate: Cost) => (message: unknown) => Cost | undefined) | undefined,
): Meter {
  let units = checkCost(estimate);
  const read = usage?.(estimate);
  return {
    estimate: { units },
    read: read && ((message) => void (units = { ...units, ...checkCost(read(message) ?? {}) })),
    result: () => ({ units }),
  };
}

/**
 * How one request's usage is read and priced.
 * @internal
 */
export interface Billing {
  vendor: Vendor;
  pricer: Pricer | undefined;
  /** The request's model, host and tier, without tokens. */
  call: ModelUsage;
}

/**
 * Counts as a model's vendor does: one amount for its bill, and another for its limiter.
 * @internal
 */
export class TokenMeter implements Meter {
  readonly estimate: PresetCost;
  readonly read: Meter["read"];
  readonly skims = true;
  refusal: Verdict | undefined;
  readonly #likely: ModelUsage;
  readonly #reserved: number;
  readonly #baseCost: Cost;
  readonly #tally: Tally;
  readonly #charges: Charge[] = [];
  #streamedDeltas = 0;
  #streamedBytes = 0;

  /** `baseCost` has the units that are not tokens, and `userEstimate` replaces the estimate. */
  constructor(
    private readonly billing: Billing,
    private readonly prompt: Prompt,
    private readonly history: History,
    baseCost: Cost,
    private readonly userEstimate: Cost,
  ) {
    const { vendor, pricer, call } = billing;
    this.#baseCost = { ...baseCost, ...userEstimate };
    this.#tally = new Tally(vendor);
    this.#likely = history.likely(prompt, call);
    this.#reserved = userEstimate.tokens ?? reserved(prompt);
    const microusd = prompt === NO_PROMPT ? 0 : pricer?.expected(this.#likely);
    const { units, shortTerm } = this.#costOf([this.#likely], microusd);
    this.estimate = {
      units: { ...units, ...userEstimate },
      shortTerm: { ...shortTerm, ...userEstimate },
    };
    if (vendor.limiter === "reserves_output") this.estimate.shortTerm = { tokens: this.#reserved };
    if (pricer && microusd === undefined) {
      this.estimate.unpriced = pricer.noPriceMessage(call);
      if (pricer.isUntried(call)) this.estimate.untried = aliasKey(call);
    }
    const read = (message: unknown) => [message].flat().forEach((event) => this.#read(event));
    this.read = prompt === NO_PROMPT ? undefined : read;
  }

  reserveWorstCase(): void {
    this.estimate.worst = this.#worst(this.history);
    if (this.prompt.outputLimit) this.estimate.statedWorst = this.#worst(new History());
  }

  #worst(history: History): Cost {
    const { pricer, call } = this.billing;
    const cases = history.worst(this.prompt, call);
    const worst: Cost = unitsOf(cases.slice(0, 1));
    if (pricer) worst[MONEY] = pricer.highest(cases) ?? 0;
    // 0 would let the call pass a spent budget.
    const applies = ([unit, amount]: [string, number]) =>
      amount > 0 && !(unit in this.userEstimate);
    return Object.fromEntries(Object.entries(worst).filter(applies));
  }

  #read(event: unknown): void {
    const { vendor } = this.billing;
    this.refusal = streamVerdict(event) ?? this.refusal;
    for (const text of find(event, vendor.streamed)) {
      if (typeof text !== "string" || !text) continue;
      this.#streamedDeltas++;
      this.#streamedBytes += Buffer.byteLength(text);
    }
    const hadModel = this.#tally.model !== undefined;
    this.#tally.read(event);
    if (this.estimate.untried && !hadModel) this.#learnEarly();
  }

  /** Other calls need not wait for the end of a stream whose model has a price. */
  #learnEarly(): void {
    const { pricer, call } = this.billing;
    const { model } = this.#tally;
    if (model && pricer?.microusd({ ...this.#likely, model }) !== undefined)
      pricer.learn(call, { model, isFinal: true });
  }

  result(status: number, isStream: boolean, ending: Ending): PresetCost {
    // The request that follows a redirect pays for the tokens.
    if (status >= 300 && status < 400) return { units: this.#costOf([]).units };
    const { counts } = this.#tally;
    const hasBegun = this.#streamedDeltas > 0 || Object.keys(counts).length > 0;
    const wasRefused = this.refusal !== undefined && !hasBegun;
    if (status >= 400 || wasRefused || !this.read) return this.#costOf([]);
    const { pricer, call } = this.billing;
    let [model, otherName] = [call.model, this.#tally.model];
    // The request may name an alias or a deployment, which only the user's own prices know.
    if (otherName && pricer?.isAuto) [model, otherName] = [otherName, model];
    const bySize = Math.ceil(this.#streamedBytes / RULES.inputs.bytes_per_token);
    const output = isStream ? Math.max(this.#streamedDeltas, bySize) : this.#likely.output;
    const parts = this.#tally.parts({ ...this.#likely, model, output });
    const statesOutput = "output" in counts || "total" in counts;
    // A stream that was stopped says nothing about the length of outputs.
    const knowsOutput = (isStream && ending === "complete") || statesOutput;
    if (this.prompt.outputLimit !== 0 && knowsOutput) this.history.addOutput(this.prompt, parts);
    if ("input" in counts) this.history.addInput(this.prompt, parts);
    const tools = this.#tally.toolParts(call, this.prompt.imageModel);
    // An SDK may close a stream after its usage, without reading to the end.
    const isFinal = ending === "complete" || (statesOutput && ending === "stopped");
    const { model: served, statedMicrousd } = this.#tally;
    pricer?.learn(call, { model: served, statedMicrousd, isFinal });
    const cost = this.#costOf(parts, this.#billed(parts, tools, otherName));
    // A tool's model has its own limiter.
    if (tools.length > 0) {
      cost.shortTerm = { ...unitsOf(parts), ...cost.shortTerm };
      cost.units = { ...cost.units, ...unitsOf([...parts, ...tools]) };
    }
    // Until its first output, a model may reason for any time without a sign.
    const wasStopped = ending === "stopped" && this.#streamedDeltas > 0;
    const isUnknown = !(ending === "complete" || statesOutput || wasStopped);
    return this.#withTrials({ ...cost, isUnknown });
  }

  /** A trial reserves no money, so one whose usage is unknown pays its worst case once it has a price. */
  #withTrials(cost: PresetCost): PresetCost {
    const { pricer, call } = this.billing;
    if (!pricer) return cost;
    const { untried, worst } = this.estimate;
    const units = { ...cost.units };
    const isOpenTrial = untried && this.#charges.length === 0 && !(MONEY in this.userEstimate);
    if (cost.isUnknown && isOpenTrial) {
      const cases = worst ? this.history.worst(this.prompt, call) : [this.#likely];
      const microusd = pricer.highest(cases);
      if (microusd === undefined) this.#charges.push(pricer.postpone(call, cases));
      else units[MONEY] = Math.max(units[MONEY] ?? 0, microusd);
    }
    this.#charges.push(...pricer.chargePostponed(call));
    return { ...cost, units, charges: this.#charges.length > 0 ? this.#charges : undefined };
  }

  #billed(parts: ModelUsage[], tools: ModelUsage[], otherName: string | undefined): number {
    const { pricer } = this.billing;
    if (!pricer) return 0;
    const { statedMicrousd } = this.#tally;
    if (pricer.isAuto && statedMicrousd !== undefined) return statedMicrousd;
    const own = sum(parts.map((part) => pricer.billed(part, otherName)));
    return own + sum(tools.map((part) => pricer.billed(part)));
  }

  unanswered(waitedMs: number): PresetCost {
    if (this.read) this.billing.pricer?.learn(this.billing.call, { isFinal: false });
    // The calls that time out are the long ones, so the mean output is too little.
    const generated = Math.floor(waitedMs / 1000) * RULES.outputs.tokens_per_s;
    const output = Math.min(generated, this.prompt.outputLimit ?? 0) * this.prompt.choices;
    const isLonger = output > this.#likely.output && Object.keys(this.userEstimate).length === 0;
    const usage = { ...this.#likely, output };
    const cost = isLonger
      ? this.#costOf([usage], this.billing.pricer?.expected(usage))
      : this.estimate;
    return this.#withTrials({ ...cost, isUnknown: true });
  }

  #costOf(parts: ModelUsage[], microusd = 0): PresetCost {
    const { pricer, vendor } = this.billing;
    const used = unitsOf(parts);
    const units: Cost = { ...this.#baseCost, ...used };
    if (pricer) units[MONEY] = rounded(microusd);
    if (vendor.limiter === "reserves_output") {
      // The limiter keeps its reservation, even for a request that fails.
      return { units, shortTerm: { tokens: Math.max(this.#reserved, used.tokens) } };
    }
    if (vendor.limiter === "actual") return { units };
    return { units, shortTerm: unitsOf(parts.map((part) => ({ ...part, cachedInput: 0 }))) };
  }
}
