// Collects the usage that one response of a model states.
import { count, find, RULES, sum, text, total, type Vendor } from "../quotas/vendor-rules";

/** What one call of a model has used, or may use. A function in `prices` returns its dollars. */
export interface ModelUsage {
  readonly model: string;
  /** The vendor's host and port. */
  readonly host: string;
  /** Tokens, without the cache's reads and writes. */
  readonly input: number;
  readonly cachedInput: number;
  readonly cacheWrite: number;
  /** Tokens, including reasoning. */
  readonly output: number;
  /** Counts such as `web_searches`, and parts of the tokens such as `input_audio_tokens`. */
  readonly details: Readonly<Record<string, number>>;
  /** Absent for the standard tier. */
  readonly serviceTier?: string;
  readonly isBatch: boolean;
}

export const KINDS = ["input", "cachedInput", "cacheWrite", "output"] as const;
const NO_TOKENS = { input: 0, cachedInput: 0, cacheWrite: 0, output: 0, details: {} };
export const NO_USAGE: ModelUsage = { model: "", host: "", isBatch: false, ...NO_TOKENS };

const INPUT_FIELDS = ["input", "tool_input", "cache_reads", "cache_writes"] as const;
const FIELDS = [...INPUT_FIELDS, "output", "total"] as const;
const { cost: COST, image_tool: IMAGE_TOOL } = RULES.result;
const TIER_PREFIX = new RegExp(RULES.prices.tier_prefix);

/** The detail that counts a tool's images if the response does not state their tokens. */
export const UNMEASURED_IMAGES = "image_generations";

type Field = (typeof FIELDS)[number];

export function unitsOf(parts: Partial<ModelUsage>[]) {
  const all = (kind: (typeof KINDS)[number]) => sum(parts.map((part) => part[kind] ?? 0));
  const inputs = all("input") + all("cachedInput") + all("cacheWrite");
  return { tokens: inputs + all("output"), input_tokens: inputs, output_tokens: all("output") };
}

/** Replaces each amount. `change` gets a function that reads the same amount of any usage. */
export function mapAmounts(
  usage: ModelUsage,
  change: (of: (usage: ModelUsage) => number) => number,
): ModelUsage {
  const tokens = KINDS.map((kind) => [kind, change((it) => it[kind])] as const);
  const details = Object.keys(usage.details).map(
    (name) => [name, change((it) => it.details[name] ?? 0)] as const,
  );
  return { ...usage, ...Object.fromEntries(tokens), details: Object.fromEntries(details) };
}

export const specialTier = (names: unknown[]) =>
  names
    .flatMap((name) =>
      typeof name === "string" ? name.toLowerCase().replace(TIER_PREFIX, "") : [],
    )
    .find((tier) => !RULES.prices.standard_tiers.includes(tier));

/** @internal */
export class Tally {
  readonly counts: Partial<Record<Field, number>> = {};
  model: string | undefined;
  statedMicrousd: number | undefined;
  #imageUsage: unknown;
  #imageModel: string | undefined;
  readonly #details: Record<string, number> = {};
  #tiers: unknown[] = [];
  #iterations: unknown[] = [];

  constructor(private readonly vendor: Vendor) {}

  /** Gets the body or each event. Counts are cumulative, and a later event may leave some out. */
  read(event: unknown): void {
    // A stream names its model long before its usage.
    this.model ??= text(event, RULES.result.model);
    const read = (paths: string[], fields: readonly Field[]) => {
      for (const usage of find(event, paths).filter(Boolean)) {
        this.#note(usage, fields);
        this.model = text(event, RULES.result.model) ?? this.model;
        const tiers = find([usage, event], RULES.result.tier).filter(Boolean);
        if (tiers.length > 0) this.#tiers = tiers;
        for (const [name, calls] of Object.entries(this.vendor.tool_calls)) {
          const { length } = find(event, calls);
          if (length > 0) this.#details[name] = length;
        }
        this.#noteCost(usage);
        this.#noteImages(event);
      }
    };
    read(this.vendor.partial_usage, INPUT_FIELDS);
    read(this.vendor.usage, FIELDS);
  }

  #noteCost(usage: unknown): void {
    if (!find(usage, COST.dollars).some((it) => typeof it === "number" && it >= 0)) return;
    // With the caller's own vendor key, OpenRouter's cost is only its fee.
    const upstream = find(usage, COST.has_own_key).includes(true) ? COST.own_key_dollars : [];
    this.statedMicrousd = total(usage, [...COST.dollars, ...upstream]) * 1e6;
  }

  #noteImages(event: unknown): void {
    const usage = find(event, IMAGE_TOOL.usage).find((it) => count(it, this.vendor.output));
    const calls = find(event, IMAGE_TOOL.calls);
    if (usage) [this.#imageUsage, this.#imageModel] = [usage, text(event, IMAGE_TOOL.model)];
    else if (calls.length > 0) this.#details[UNMEASURED_IMAGES] = calls.length;
  }

  #note(usage: unknown, fields: readonly Field[]): void {
    for (const field of fields) {
      const found = count(usage, this.vendor[field]);
      if (found !== undefined) this.counts[field] = found;
    }
    for (const [name, paths] of Object.entries(this.vendor.details)) {
      const amount = total(usage, paths);
      if (amount > 0) this.#details[name] = amount;
    }
    const iterations = find(usage, ["iterations.*"]);
    if (iterations.length > 0) this.#iterations = iterations;
  }

  /** The usage of each run of a model. `assumed` fills in what the response has not stated. */
  parts(assumed: ModelUsage): ModelUsage[] {
    let rest = this.#topLevel(assumed);
    const parts = [];
    for (const iteration of this.#iterations) {
      const tally = new Tally(this.vendor);
      tally.#note(iteration, FIELDS);
      const named = text(iteration, ["model"]);
      const model = named && named !== this.model ? named : rest.model;
      const part = tally.#topLevel({ ...rest, ...NO_TOKENS, model });
      parts.push(part);
      if (RULES.result.iterations_in_total.includes(text(iteration, ["type"]) ?? "")) {
        rest = mapAmounts(rest, (of) => Math.max(0, of(rest) - of(part)));
      }
    }
    return [...parts, rest];
  }

  /** The usage of the image tool, which runs another model and is not in the response's total. */
  toolParts({ host, isBatch }: ModelUsage, requestedModel?: string): ModelUsage[] {
    if (!this.#imageUsage) return [];
    const tally = new Tally(this.vendor);
    tally.#note(this.#imageUsage, FIELDS);
    tally.#details.output_image_tokens ??= tally.counts.output ?? 0;
    const model = this.#imageModel ?? requestedModel ?? IMAGE_TOOL.default_model;
    return [tally.#topLevel({ ...NO_USAGE, model, host, isBatch })];
  }

  #topLevel(assumed: ModelUsage): ModelUsage {
    const { total, cache_writes: cacheWrite = 0, tool_input = 0 } = this.counts;
    let { input, output, cache_reads: cachedInput = 0 } = this.counts;
    const cached = cachedInput + cacheWrite;
    if (input !== undefined) {
      input = Math.max(0, input - (this.vendor.input_includes_cache ? cached : 0)) + tool_input;
    } else if (total !== undefined) {
      input = Math.max(0, Math.min(assumed.input + assumed.cachedInput, total) - cached);
    } else {
      input = assumed.input;
      cachedInput ||= assumed.cachedInput;
    }
    // The total includes reasoning, which some vendors leave out of the output.
    if (total !== undefined) output = Math.max(total - input - cached, output ?? 0);
    output ??= assumed.output;
    const serviceTier = this.#tiers.length > 0 ? specialTier(this.#tiers) : assumed.serviceTier;
    const details = { ...this.#details };
    return { ...assumed, input, cachedInput, cacheWrite, output, details, serviceTier };
  }
}
