// How vendors count requests and refuse them.
import { checkNames, isLiteral, isRecord } from "../base/options";
import type { Cost } from "../base/thread-messages";
import { shown } from "../errors";
import { count, find, RULES, type Vendor } from "../quotas/vendor-rules";
import { History, promptOf, reserved } from "./estimates";
import type { Refusal, VendorRequest, VendorResponse } from "./messages";
import { githubRefusal, modelRefusal, standardRefusal } from "./refusals";
import { NO_USAGE, unitsOf } from "./tally";

/** Describes a vendor to `Quota.fetch`. Units that the quota does not count are ignored. */
export interface Preset {
  /** The cost to charge before the request is sent. */
  estimate?: ((request: VendorRequest) => Cost) | undefined;
  /** Recognizes a refusal. Default: that of `presets.default`. */
  refusal?: ((response: VendorResponse) => Refusal | Promise<Refusal>) | undefined;
  /**
   * Returns a reader for one response. It gets the JSON body, or the JSON of each server-sent
   * event, and returns the actual cost so far if it knows one.
   */
  usage?: ((estimate: Cost) => (message: unknown) => Cost | undefined) | undefined;
}

export type PresetName = "default" | "openai" | "anthropic" | "github";

const vendors = new Map<unknown, Vendor>();

/**
 * Users' presets may call the built-in functions, which return what the vendor's limiter counts.
 * `Limiter` recognizes them here and uses a `TokenMeter` instead, which also counts the bill.
 * @internal
 */
export const vendorOf = (part: Preset["estimate" | "usage"]) => vendors.get(part);

function modelPreset(vendor: Vendor): Preset {
  const reserves = vendor.limiter === "reserves_output";
  const estimate = (request: VendorRequest): Cost => {
    const prompt = promptOf(vendor, request.json(), true);
    if (reserves) return { tokens: reserved(prompt) };
    const likely = new History().likely(prompt, NO_USAGE);
    return unitsOf([prompt.outputLimit ? likely : { input: prompt.input }]);
  };
  const usage = (estimate: Cost) => {
    let { input_tokens: input = 0, output_tokens: output = 0 } = estimate;
    let cacheWrite = 0;
    return (message: unknown): Cost | undefined => {
      const final = find(message, vendor.usage).find(Boolean);
      const reported = final ?? find(message, vendor.partial_usage)[0];
      if (!reported) return undefined;
      if (reserves)
        return { tokens: Math.max(count(final, vendor.total) ?? 0, estimate.tokens ?? 0) };
      input = count(reported, vendor.input) ?? input;
      cacheWrite = count(reported, vendor.cache_writes) ?? cacheWrite;
      output = count(final, vendor.output) ?? output;
      return unitsOf([{ input, cacheWrite, output }]);
    };
  };
  vendors.set(estimate, vendor).set(usage, vendor);
  return { estimate, refusal: modelRefusal, usage };
}

// Adding `gemini` to the released `PresetName` would break a user's `Record<PresetName, …>`.
export const presets: Readonly<Record<PresetName | "gemini", Preset>> = {
  default: { refusal: standardRefusal },
  openai: modelPreset(RULES.vendors.openai),
  anthropic: modelPreset(RULES.vendors.anthropic),
  gemini: modelPreset(RULES.vendors.gemini),
  github: { refusal: githubRefusal },
};

/** A built-in preset's name, or your own preset. */
export type PresetChoice = keyof typeof presets | Preset;

/** @internal */
export function findPreset(preset: PresetChoice): Preset {
  if (typeof preset === "string") {
    if (Object.hasOwn(presets, preset)) return presets[preset];
    throw new TypeError(`unknown preset "${preset}": expected ${Object.keys(presets).join(", ")}`);
  }
  if (!isRecord(preset)) {
    throw new TypeError(`invalid preset: got ${shown(preset)}, expected a name or a preset`);
  }
  const { estimate, refusal, usage } = preset;
  const [name] = Object.entries(preset).find(([, value]) => value !== undefined) ?? [];
  if (!estimate && !refusal && !usage && name) {
    throw new TypeError(
      `invalid preset: got "${name}", expected estimate, refusal, usage; options come second`,
    );
  }
  // An instance of a class may have fields of its own.
  if (isLiteral(preset)) checkNames(preset, ["estimate", "refusal", "usage"]);
  return { estimate, usage, refusal: refusal ?? standardRefusal };
}
