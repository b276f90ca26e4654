// Prices from the data that is bundled with the optional package @pydantic/genai-prices.
import { Module } from "node:module";
import { resolve } from "node:path";
import { FermataError } from "../errors";
import { RULES } from "../quotas/vendor-rules";
import { type ModelUsage, unitsOf, UNMEASURED_IMAGES } from "./tally";

const PACKAGE = "@pydantic/genai-prices";

interface Package {
  calcPrice(counts: object, model: string, options: object): { total_price: number } | null;
}

/** Resolves it at run time, because a bundler would fail on the import of a missing package. */
function findPackage(): [prices: Package, version: string] {
  const ownFile = typeof __filename === "string" ? __filename : undefined;
  let cause;
  for (const file of [ownFile, process.argv[1], "package.json"]) {
    try {
      if (!file) continue;
      const load = Module.createRequire(resolve(file));
      // The package exports neither its version nor its manifest, which is above dist/.
      const manifest = load(resolve(load.resolve(PACKAGE), "../../package.json")) as {
        version: string;
      };
      return [load(PACKAGE) as Package, manifest.version];
    } catch (error) {
      cause ??= error;
    }
  }
  throw new FermataError(`prices: "auto" needs another package: npm install ${PACKAGE}`, { cause });
}

/** Returns a function that gives a call's dollars. */
export function loadAutoPrices(providerId: string) {
  const [prices, version] = findPackage();
  const minimum = RULES.prices.package_version_min;
  // An older one ignores tiers and batches without an error.
  if (version.localeCompare(minimum, "en", { numeric: true }) < 0) {
    throw new FermataError(
      `prices: "auto" needs ${PACKAGE} ${minimum} or later, found ${version}: npm install ${PACKAGE}@latest`,
    );
  }
  const listed = (usage: ModelUsage): number | undefined => {
    const priceContext = contextOf(usage);
    // Other vendors serve the same API, and a gateway's host says nothing.
    for (const source of [{ providerApiUrl: `https://${usage.host}` }, { providerId }, {}]) {
      const price = prices.calcPrice(countsOf(usage), usage.model, { ...source, priceContext });
      if (price) return price.total_price;
    }
    return undefined;
  };
  const tierFactors = new Map(Object.entries(RULES.prices.tier_factors[providerId] ?? {}));
  return (usage: ModelUsage): number | undefined => {
    const price = listed(usage);
    const factor = tierFactors.get(usage.serviceTier ?? "");
    if (!price || !factor || usage.isBatch) return price;
    // The package has the tiers of only a few of Google's models.
    return price === listed({ ...usage, serviceTier: undefined }) ? price * factor : price;
  };
}

function countsOf(usage: ModelUsage) {
  const counts: Record<string, number> = {
    // The package rejects cached tokens beside other media, unless their overlap is given.
    cache_audio_read_tokens: 0,
    cache_image_read_tokens: 0,
    cache_video_read_tokens: 0,
    ...usage.details,
    input_tokens: unitsOf([usage]).input_tokens,
    cache_read_tokens: usage.cachedInput,
    cache_write_tokens: usage.cacheWrite,
    output_tokens: usage.output,
  };
  delete counts[UNMEASURED_IMAGES];
  if (counts.web_searches && new RegExp(RULES.prices.one_search_per_call).test(usage.model)) {
    counts.web_searches = 1;
  }
  return counts;
}

function contextOf({ isBatch, serviceTier }: ModelUsage) {
  if (isBatch) return { processing: "batch" };
  return serviceTier ? { service_tier: serviceTier, speed: serviceTier } : undefined;
}
