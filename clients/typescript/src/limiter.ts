// Chooses the quota and the meter of each request of a limited `fetch`.
import { unescape } from "node:querystring";
import { checkCost } from "./cost";
import { ApiError, shown } from "./errors";
import { pick } from "./json";
import type { VendorRequest } from "./messages";
import { type Meter, NO_PROMPT, presetMeter, promptOf, TokenMeter } from "./meters";
import { type Preset, vendorOf } from "./presets";
import { checkPrices, forModel, type Price } from "./prices";
import { type Cost, MONEY } from "./protocol";
import { modelRefusal, OVERLOADED } from "./refusals";
import { routeKind, RULES } from "./vendors";

/** A quota's name, names by model with `*` for the rest, or a function of the request. */
export type QuotaChoice =
  string | Readonly<Record<string, string>> | ((request: VendorRequest) => string);

/** For how many models the recent outputs are kept. */
const MODELS_MAX = 100;

const isName = (name: unknown): name is string => typeof name === "string" && name !== "";

/** @internal */
export class Limiter {
  readonly #cost: Cost;
  readonly #outputs = new Map<string | undefined, number[]>();

  constructor(
    readonly preset: Preset,
    private readonly quota: QuotaChoice,
    cost: Cost = {},
    private readonly prices?: Readonly<Record<string, Price>>,
  ) {
    this.#cost = checkCost(cost);
    // A `Quota` is an object too.
    const isMap = typeof quota === "object" && quota !== null && !("acquire" in quota);
    const names = isMap ? Object.values(quota) : [quota];
    if (typeof quota !== "function" && !(names.length > 0 && names.every(isName))) {
      const expected = "a name, names by model or a function";
      throw new TypeError(`invalid quota: got ${shown(quota)}, expected ${expected}`);
    }
    if (prices === undefined) return;
    checkPrices(prices);
    if (!vendorOf(preset.usage)) {
      throw new TypeError("invalid prices: expected the preset openai, anthropic or gemini");
    }
  }

  /** Whether a refusal is about the vendor's own load, and says nothing of the account's limits. */
  isOverload(status: number): boolean {
    return status === OVERLOADED && this.preset.refusal === modelRefusal;
  }

  /** The request's quota, and what makes a meter for each of its attempts. */
  plan(request: VendorRequest, form?: FormData): { quota: string; newMeter: () => Meter } {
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
    const known = request.method.toUpperCase() === "POST" ? routeKind(vendor, path) : "free";
    // A gateway may have routes of its own.
    const kind = known ?? (pick(body, "model") ? "generates" : "free");
    const runsModel = kind === "generates" || kind === "input_only";
    const prompt = runsModel ? promptOf(vendor, body, kind === "generates") : NO_PROMPT;
    const userEstimate = estimate && !vendorOf(estimate) ? checkCost(estimate(request)) : {};
    const price = forModel(this.prices ?? {}, model);
    const isUnpriced = this.prices && !price;
    const baseCost = isUnpriced ? { ...this.#cost, [MONEY]: 0 } : this.#cost;
    const newMeter = () => {
      const meter = new TokenMeter(
        vendor,
        prompt,
        price,
        this.#recent(model),
        baseCost,
        userEstimate,
      );
      if (isUnpriced && runsModel) {
        meter.estimate.unpriced = `prices has no entry for the model ${shown(model)}`;
      }
      if (kind === "unmetered") {
        const name = path.split(/[/:]/).at(-1);
        meter.estimate.unmetered = `the vendor reports no tokens for POST …/${name}; use charge()`;
      }
      return meter;
    };
    return { quota, newMeter };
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

  #recent(model: string | undefined): number[] {
    if (!this.#outputs.has(model)) {
      if (this.#outputs.size >= MODELS_MAX) this.#outputs.clear();
      this.#outputs.set(model, []);
    }
    return this.#outputs.get(model)!;
  }
}
