// Chooses the quota and the meter of each request of a limited `fetch`.
import { unescape } from "node:querystring";
import { checkCost } from "../base/costs";
import { pick } from "../base/json";
import { checkBoolean } from "../base/options";
import { type Cost, MONEY } from "../base/thread-messages";
import { ApiError, shown } from "../errors";
import { routeKind, RULES, text, type Vendor } from "../quotas/vendor-rules";
import { readerMeter, startMeter } from "./deferred";
import { History, NO_PROMPT, promptOf } from "./estimates";
import type { VendorRequest } from "./messages";
import { type Meter, presetMeter, TokenMeter } from "./meters";
import { type Preset, vendorOf } from "./presets";
import { forModel, Pricer, type Prices } from "./prices";
import { type Model, ServedModels } from "./retry-state";
import { type ModelUsage, NO_USAGE, unitsOf } from "./tally";
import { canAddUsageOption, UsageOption } from "./usage-option";

/** A quota's name, names by model with `*` for the rest, or a function of the request. */
export type QuotaChoice =
  string | Readonly<Record<string, string>> | ((request: VendorRequest) => string);

/** For how many models the recent calls are kept. */
const MODELS_MAX = 100;

const isName = (name: unknown): name is string => typeof name === "string" && name !== "";

function hostOf(url: string): string {
  // The user's own `fetch` may accept a relative URL.
  if (!URL.canParse(url)) return "";
  const { hostname, port, protocol } = new URL(url);
  return `${hostname.replace(/[[\]]/g, "")}:${port || (protocol === "https:" ? 443 : 80)}`;
}

interface Plan {
  quota: string;
  /** Called for each attempt. */
  newMeter: () => Meter;
  usageOption?: UsageOption;
  model?: Model;
}

/** @internal */
export class Limiter {
  readonly servedModels = new ServedModels();
  readonly #cost: Cost;
  readonly #pricer: Pricer | undefined;
  readonly #reservesMax: boolean;
  readonly #histories = new Map<string | undefined, History>();
  readonly #acceptsUsageOption = new Map<string, boolean>();

  constructor(
    readonly preset: Preset,
    private readonly quota: QuotaChoice,
    { cost = {}, prices, reserveMax }: { cost?: Cost; prices?: Prices; reserveMax?: boolean },
    warnOnce: (message: string) => void,
  ) {
    this.#reservesMax = checkBoolean("reserveMax", reserveMax) ?? true;
    this.#cost = checkCost(cost);
    // A `Quota` is an object too.
    const isMap = typeof quota === "object" && quota !== null && !("acquire" in quota);
    const names = isMap ? Object.values(quota) : [quota];
    if (typeof quota !== "function" && !(names.length > 0 && names.every(isName))) {
      const expected = "a name, names by model or a function";
      throw new TypeError(`invalid quota: got ${shown(quota)}, expected ${expected}`);
    }
    if (prices === undefined) return;
    const vendor = vendorOf(preset.usage);
    if (!vendor) {
      throw new TypeError("invalid prices: expected the preset openai, anthropic or gemini");
    }
    this.#pricer = new Pricer(prices, vendor.price_provider, warnOnce);
  }

  plan(request: VendorRequest, form?: FormData): Plan {
    const { estimate, usage } = this.preset;
    const vendor = vendorOf(usage);
    const body = vendor || typeof this.quota === "object" ? request.json() : undefined;
    const path = request.url.replace(/^\w+:\/\/[^/]*|[?#].*/g, "");
    const inPath = new RegExp(RULES.model_in_path).exec(path)?.[1];
    const model = [pick(body, "model"), form?.get("model"), inPath && unescape(inPath)].find(
      isName,
    );
    const quota = this.#chooseQuota(request, model);
    if (!vendor) {
      const units = { ...this.#cost, ...estimate?.(request) };
      return { quota, newMeter: () => presetMeter(units, usage) };
    }
    const newMeter = this.#tokenMeters(vendor, request, body, path, model);
    return {
      quota,
      newMeter,
      usageOption: this.#usageOption(request, body, path),
      model: model ? [quota, model, text(body, RULES.estimates.tier_request)] : undefined,
    };
  }

  #usageOption(request: VendorRequest, body: unknown, path: string): UsageOption | undefined {
    if (!canAddUsageOption(request, path, body)) return undefined;
    const host = hostOf(request.url);
    const accepts = this.#acceptsUsageOption;
    return accepts.get(host) === false ? undefined : new UsageOption(request, body, host, accepts);
  }

  #tokenMeters(
    vendor: Vendor,
    request: VendorRequest,
    body: unknown,
    path: string,
    model: string | undefined,
  ): () => Meter {
    const { estimate } = this.preset;
    const known = request.method.toUpperCase() === "POST" ? routeKind(vendor, path) : "free";
    // A gateway may have routes of its own.
    const kind = known ?? (pick(body, "model") ? "generates" : "unknown");
    const runsModel = kind === "generates" || kind === "input_only";
    const headerTier = request.headers.get(RULES.estimates.tier_header);
    const prompt = runsModel ? promptOf(vendor, body, kind === "generates", headerTier) : NO_PROMPT;
    const userEstimate = estimate && !vendorOf(estimate) ? checkCost(estimate(request)) : {};
    const call: ModelUsage = {
      ...NO_USAGE,
      model: model ?? text(body, ["agent"]) ?? "",
      host: hostOf(request.url),
      serviceTier: prompt.serviceTier,
      isBatch: kind === "batch",
    };
    const billing = { vendor, pricer: this.#pricer, call };
    const isBackground =
      pick(body, "background") === true && new RegExp(RULES.deferred.background_route).test(path);
    // A read costs no money, even without prices.
    const baseCost = kind === "free" ? { [MONEY]: 0, ...this.#cost } : this.#cost;
    return () => {
      const meter = new TokenMeter(billing, prompt, this.#history(model), baseCost, userEstimate);
      if (kind === "free") {
        meter.estimate.worst = { ...unitsOf([]), [MONEY]: 0 };
        return readerMeter(meter, billing, request.method.toUpperCase(), path);
      }
      if (runsModel) {
        this.#bound(meter, call);
      } else if (call.isBatch) {
        meter.estimate.isBatch = true;
      } else if (kind !== "unknown") {
        const name = path.split(/[/:]/).at(-1);
        meter.estimate.unmetered = `the vendor reports no tokens for POST …/${name}; use charge()`;
      }
      return isBackground || call.isBatch ? startMeter(meter, billing) : meter;
    };
  }

  /** Adds to the estimate what budgets need to know. */
  #bound(meter: TokenMeter, call: ModelUsage): void {
    const { estimate } = meter;
    if (this.#reservesMax) meter.reserveWorstCase();
    if (estimate.units[MONEY] === 0 && this.#pricer?.isFree(call)) {
      estimate.worst = { ...estimate.worst, [MONEY]: 0 };
    }
  }

  #chooseQuota(request: VendorRequest, model: string | undefined): string {
    const { quota } = this;
    if (typeof quota === "string") return quota;
    const name = typeof quota === "function" ? quota(request) : forModel(quota, model);
    if (isName(name)) return name;
    const detail =
      typeof quota === "function"
        ? `quota: the function returned ${shown(name)}, expected a name`
        : `quota has no entry for the model ${shown(model)}; add one, or "*" for all others`;
    throw new ApiError(400, "no_quota", detail, "quota");
  }

  #history(model: string | undefined): History {
    if (!this.#histories.has(model)) {
      if (this.#histories.size >= MODELS_MAX) this.#histories.clear();
      this.#histories.set(model, new History());
    }
    return this.#histories.get(model)!;
  }
}
