// Meters follow one attempt of a request, and know at each moment what it has cost.
import { checkCost, COST_MAX } from "./cost";
import { inputTokens } from "./inputs";
import type { Price } from "./prices";
import { type PresetCost, type Cost, MONEY } from "./protocol";
import { streamDelayMs } from "./refusals";
import { count, find, RULES, type Vendor } from "./vendors";

/** @internal */
export interface Meter {
  readonly estimate: PresetCost;
  /** Gets the JSON body, or each event of a stream. */
  readonly read: ((message: unknown) => void) | undefined;
  /** Set if a successful response turned out to be a refusal. */
  readonly refusalMs?: number;
  result(status: number, isStream: boolean, isComplete: boolean): PresetCost;
}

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

/** `input` is without the cache's reads and writes. */
type Tokens = Required<Price>;

const NO_TOKENS: Tokens = { input: 0, cachedInput: 0, cacheWrite: 0, output: 0 };

export function unitsOf(tokens: Partial<Tokens>) {
  const { input, cachedInput, cacheWrite, output } = { ...NO_TOKENS, ...tokens };
  const inputs = input + cachedInput + cacheWrite;
  return { tokens: inputs + output, input_tokens: inputs, output_tokens: output };
}

/** What a request that runs a model tells about its cost. */
export interface Prompt {
  input: number;
  /** The most that each choice may generate. */
  outputLimit: number | undefined;
  choices: number;
}

export const NO_PROMPT: Prompt = { input: 0, outputLimit: 0, choices: 1 };

/** @internal */
export const promptOf = (vendor: Vendor, body: unknown, generates: boolean): Prompt => ({
  input: inputTokens(body),
  outputLimit: generates ? count(body, vendor.output_limit) : 0,
  choices: count(body, vendor.choices) || 1,
});

/** What a limiter that reserves the output takes in advance. */
export const reserved = ({ input, outputLimit = 0, choices }: Prompt) =>
  Math.min(Math.max(input, outputLimit * choices), COST_MAX);

export function likely({ input, outputLimit = Infinity, choices }: Prompt, recent: number[]) {
  const outputs = recent.length > 0 ? recent : [RULES.outputs.default_tokens];
  const mean = outputs.reduce((sum, output) => sum + output) / outputs.length;
  const output = Math.min(Math.ceil(Math.min(mean, outputLimit) * choices), COST_MAX / 2);
  return { ...NO_TOKENS, input, output };
}

const INPUT_FIELDS = ["input", "cache_reads", "cache_writes"] as const;
const FIELDS = [...INPUT_FIELDS, "output", "total"] as const;

/**
 * Counts as a model's vendor does: one amount for its bill, and another for its limiter.
 * @internal
 */
export class TokenMeter implements Meter {
  readonly estimate: PresetCost;
  readonly read: Meter["read"];
  refusalMs: number | undefined;
  readonly #likely: Tokens;
  readonly #reserved: number;
  readonly #baseCost: Cost;
  readonly #reported: Partial<Record<(typeof FIELDS)[number], number>> = {};
  #streamedDeltas = 0;
  #streamedBytes = 0;

  /** `baseCost` has the units that are not tokens, and `userEstimate` replaces the estimate. */
  constructor(
    private readonly vendor: Vendor,
    private readonly prompt: Prompt,
    private readonly price: Price | undefined,
    private readonly recent: number[],
    baseCost: Cost,
    userEstimate: Cost,
  ) {
    this.#baseCost = { ...baseCost, ...userEstimate };
    this.#likely = likely(prompt, recent);
    this.#reserved = userEstimate.tokens ?? reserved(prompt);
    this.estimate = { units: { ...this.#costOf(this.#likely).units, ...userEstimate } };
    if (vendor.limiter === "reserves_output") this.estimate.shortTerm = { tokens: this.#reserved };
    const read = (message: unknown) => [message].flat().forEach((event) => this.#read(event));
    this.read = prompt === NO_PROMPT ? undefined : read;
  }

  #read(event: unknown): void {
    const { vendor } = this;
    this.refusalMs = streamDelayMs(event) ?? this.refusalMs;
    for (const text of find(event, vendor.streamed)) {
      if (typeof text !== "string" || !text) continue;
      this.#streamedDeltas++;
      this.#streamedBytes += Buffer.byteLength(text);
    }
    // Counts are cumulative, and a later event may leave some out.
    const note = (paths: string[], fields: readonly (typeof FIELDS)[number][]) => {
      for (const usage of find(event, paths)) {
        for (const field of fields) {
          const found = count(usage, vendor[field]);
          if (found !== undefined) this.#reported[field] = found;
        }
      }
    };
    note(vendor.partial_usage, INPUT_FIELDS);
    note(vendor.usage, FIELDS);
  }

  result(status: number, isStream: boolean, isComplete: boolean): PresetCost {
    const hasBegun = this.#streamedDeltas > 0 || Object.keys(this.#reported).length > 0;
    const wasRefused = this.refusalMs !== undefined && !hasBegun;
    if (status >= 300 || wasRefused) return this.#costOf(NO_TOKENS);
    const tokens = this.#used(isStream);
    // A stream that was stopped says nothing about the length of outputs.
    if (this.prompt.outputLimit !== 0 && (isComplete || this.#reported.output !== undefined)) {
      const length = this.recent.push(tokens.output / this.prompt.choices);
      if (length > RULES.outputs.recent) this.recent.shift();
    }
    return this.#costOf(tokens);
  }

  #used(isStream: boolean): Tokens {
    const { total, cache_reads: cachedInput = 0, cache_writes: cacheWrite = 0 } = this.#reported;
    let { input = Math.min(this.prompt.input, total ?? Infinity), output } = this.#reported;
    // The total includes reasoning, which some vendors leave out of the output.
    if (total !== undefined) output = Math.max(total - input, output ?? 0);
    const bySize = Math.ceil(this.#streamedBytes / RULES.inputs.bytes_per_token);
    output ??= isStream ? Math.max(this.#streamedDeltas, bySize) : this.#likely.output;
    if (this.vendor.input_includes_cache) input = Math.max(0, input - cachedInput - cacheWrite);
    return { input, cachedInput, cacheWrite, output };
  }

  #costOf(tokens: Tokens): PresetCost {
    const { price, vendor } = this;
    const used = unitsOf(tokens);
    const units: Cost = { ...this.#baseCost, ...used };
    if (price) {
      const kinds = Object.keys(tokens) as (keyof Tokens)[];
      const money = kinds.reduce((sum, it) => sum + tokens[it] * (price[it] ?? price.input), 0);
      units[MONEY] = Math.min(Math.round(money), COST_MAX);
    }
    if (vendor.limiter === "reserves_output") {
      // The limiter keeps its reservation, even for a request that fails.
      return { units, shortTerm: { tokens: Math.max(this.#reserved, used.tokens) } };
    }
    if (vendor.limiter === "actual") return { units };
    return { units, shortTerm: unitsOf({ ...tokens, cachedInput: 0 }) };
  }
}
