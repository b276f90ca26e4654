// Predicts a call's likely and worst usage from its request and from the model's recent calls.
import { COST_MAX } from "../base/costs";
import { count, find, RULES, sum, text, type Vendor } from "../quotas/vendor-rules";
import { inputTokens } from "./inputs";
import { type ModelUsage, specialTier, unitsOf } from "./tally";

const rules = RULES.estimates;

/** What a request that runs a model tells about its cost. */
export interface Prompt {
  input: number;
  /** The most that each choice may generate. */
  outputLimit: number | undefined;
  choices: number;
  mayWriteCache?: boolean;
  serviceTier?: string;
  /** The kinds of tokens with a price of their own that it asks for. */
  details: string[];
  /** The model that it names for the image tool. */
  imageModel?: string;
}

export const NO_PROMPT: Prompt = { input: 0, outputLimit: 0, choices: 1, details: [] };

/** @internal */
export function promptOf(
  vendor: Vendor,
  body: unknown,
  generates: boolean,
  headerTier?: string | null,
): Prompt {
  const has = (paths: string[] = []) => find(body, paths).some(Boolean);
  return {
    input: inputTokens(body),
    outputLimit: generates ? count(body, vendor.output_limit) : 0,
    choices: count(body, vendor.choices) || 1,
    mayWriteCache: vendor.always_writes_cache || has(rules.cache_request),
    serviceTier: specialTier([...find(body, rules.tier_request), headerTier]),
    details: Object.keys(rules.detail_requests).filter((name) => has(rules.detail_requests[name])),
    imageModel: text(body, RULES.result.image_tool.model),
  };
}

/** What a limiter that reserves the output takes in advance. */
export const reserved = ({ input, outputLimit = 0, choices }: Prompt) =>
  Math.min(Math.max(input, outputLimit * choices), COST_MAX);

const outputOf = ({ outputLimit = Infinity, choices }: Prompt, eachChoice: number) =>
  Math.min(Math.ceil(Math.min(eachChoice, outputLimit) * choices), COST_MAX / 2);

interface Sample {
  prompt: Prompt;
  input: number;
  cachedShare: number;
}

function areSimilar(a: Prompt, b: Prompt): boolean {
  const isNear =
    Math.max(a.input, b.input) <= Math.min(a.input, b.input) * rules.similar_size_ratio;
  return isNear && a.mayWriteCache === b.mayWriteCache;
}

/** Applies a call's error to another estimate. */
function corrected({ prompt: { input: own }, input }: Sample, estimate: number): number {
  // Dense text grows with the prompt. Overhead and stored context, the other errors, do not.
  const isProportional = own >= rules.ratio_tokens_min && input <= own * rules.ratio_max;
  return isProportional ? (estimate * input) / own : estimate + input - own;
}

function append<T>(recent: T[], item: T): void {
  if (recent.push(item) > RULES.outputs.recent) recent.shift();
}

/** One model's recent calls. */
export class History {
  readonly #outputs: number[] = [];
  readonly #inputs: Sample[] = [];

  addOutput(prompt: Prompt, parts: ModelUsage[]): void {
    append(this.#outputs, unitsOf(parts).output_tokens / prompt.choices);
  }

  addInput(prompt: Prompt, parts: ModelUsage[]): void {
    const input = unitsOf(parts).input_tokens;
    const cached = sum(parts.map((part) => part.cachedInput));
    if (input > 0) append(this.#inputs, { prompt, input, cachedShare: cached / input });
  }

  likely(prompt: Prompt, call: ModelUsage): ModelUsage {
    const outputs = this.#recentOutputs();
    const similar = this.#inputs.filter((sample) => areSimilar(sample.prompt, prompt));
    const shares = similar.slice(-rules.cached_share_calls).map((sample) => sample.cachedShare);
    const cachedInput = Math.floor((prompt.input * sum(shares)) / (shares.length || 1));
    const output = outputOf(prompt, sum(outputs) / outputs.length);
    return { ...call, input: prompt.input - cachedInput, cachedInput, output };
  }

  /** The ways in which the most tokens may be billed. Only the prices tell which costs most. */
  worst(prompt: Prompt, call: ModelUsage): ModelUsage[] {
    const inputs = this.#inputs.map((sample) => corrected(sample, prompt.input));
    const largest = Math.max(prompt.input, ...inputs);
    const input = Math.ceil((largest * (100 + rules.margin_percent)) / 100) + rules.margin_tokens;
    const output = outputOf(prompt, prompt.outputLimit || Math.max(...this.#recentOutputs()));
    const named = (prefix: string, amount: number) =>
      prompt.details.filter((it) => it.startsWith(prefix)).map((it) => [it, amount] as const);
    const details = (prefix: string) =>
      Object.fromEntries([...named(prefix, input), ...named("output", output)]);
    const uncached = { ...call, input, output, details: details("input") };
    if (!prompt.mayWriteCache) return [uncached];
    return [uncached, { ...call, cacheWrite: input, output, details: details("cache_write") }];
  }

  #recentOutputs(): number[] {
    return this.#outputs.length > 0 ? this.#outputs : [RULES.outputs.default_tokens];
  }
}
