// Fits a preset's cost to a quota, which rejects unknown units and costs above its capacity.
import { isDeepStrictEqual } from "node:util";
import { CLEANUP_MS, until } from "../base/deadlines";
import { Signal } from "../base/signal";
import { type PresetCost, type Cost, type Demand, MONEY, quotaPath } from "../base/thread-messages";
import { now } from "../base/time";
import { ApiError } from "../errors";
import { bodyOf } from "../http/api-response";
import type { Sender } from "../http/sender";

/** How long an edit that adds a unit or raises a limit can go unnoticed. */
const FRESH_MS = 2000;
/** How long any other edit can go unnoticed. */
const KEEP_MS = 60_000;
/** A shorter rate stands for the vendor's limiter, and any other for a budget. */
const SHORT_TERM_S = 86_400;
/** The most units and windows that one cost may name. */
const COST_NAMES_MAX = 16;

interface Rate {
  unit: string;
  count: number;
  burst?: number;
  per_seconds?: number;
  period?: string;
}

interface Limits {
  max?: number | null;
  rates?: Rate[];
}

export interface Definition extends Limits {
  name?: string;
  per_tenant?: Limits;
  reserve_percent?: number;
  plans?: Record<string, Limits>;
  follow_vendor?: boolean;
  units?: string[];
  usage?: { rates?: { window: string }[]; ancestors?: string[]; units?: string[] };
  ancestorDefinitions?: Definition[];
  /** Whether the API key gives a tenant to work without one. */
  hasDefaultTenant?: boolean;
}

interface Entry {
  definition: Definition;
  readAt: number;
}

export const isCostError = (error: unknown) =>
  error instanceof ApiError && error.status === 400 && /^cost\b/.test(error.field ?? "");

/** Caches the definitions of quotas. */
export class Definitions {
  readonly #sender: Sender;
  readonly #cache = new Map<string, Entry>();
  readonly #refreshes = new Map<string, Promise<Definition | undefined>>();

  constructor(sender: Sender) {
    this.#sender = sender;
  }

  /** Returns the definition if it can be read. If `adjust` changes the cost, it is a recent one. */
  current(quota: string, { units }: PresetCost, adjust: (definition: Definition) => Cost) {
    return this.#current(quota, (cached) => !isDeepStrictEqual(adjust(cached), units));
  }

  get(quota: string): Promise<Definition | undefined> {
    return this.#current(quota, () => false);
  }

  async followsVendor(quota: string): Promise<boolean> {
    const definition = await this.get(quota);
    return lineage(definition ?? {}).some((member) => member.follow_vendor);
  }

  async #current(quota: string, mustBeFresh: (cached: Definition) => boolean) {
    const { definition, readAt = 0 } = this.#cache.get(quota) ?? {};
    const age = now() - readAt;
    if (definition && age < KEEP_MS) {
      if (age < FRESH_MS || !mustBeFresh(definition)) return definition;
    }
    let refresh = this.#refreshes.get(quota);
    if (!refresh) {
      refresh = until(now() + CLEANUP_MS, new Signal(), (signal) => this.read(quota, signal))
        // The request that needs the definition reports the error.
        .catch(() => definition)
        .finally(() => this.#refreshes.delete(quota));
      this.#refreshes.set(quota, refresh);
    }
    return refresh;
  }

  async read(quota: string, signal?: Signal): Promise<Definition> {
    const get = (path: string) => this.#sender.send({ method: "GET", path }, { signal });
    const response = await get(quotaPath(quota));
    const body = bodyOf<Definition>(response);
    const ancestors = await Promise.all((body.usage?.ancestors ?? []).map(quotaPath).map(get));
    body.ancestorDefinitions = ancestors
      // One may have been detached, and then deleted or hidden from this key.
      .filter(({ status }) => status !== 403 && status !== 404)
      .map(bodyOf<Definition>);
    if (lineage(body).flatMap(tenantRates).length > 0) {
      const session = bodyOf<{ tenants?: string[] }>(await get("/v1/session"));
      body.hasDefaultTenant = Boolean(session.tenants?.length);
    }
    for (const [name, { readAt }] of this.#cache)
      if (readAt < now() - KEEP_MS) this.#cache.delete(name);
    this.#cache.set(quota, { definition: body, readAt: response.sentAt });
    return body;
  }
}

/** The quota and its ancestors, all of which a start must pass. */
const lineage = (definition: Definition) => [definition, ...(definition.ancestorDefinitions ?? [])];

const tenantRates = ({ per_tenant, plans = {} }: Definition) =>
  [per_tenant, ...Object.values(plans)].flatMap((plan) => plan?.rates ?? []);

const allRates = (definition: Definition) =>
  lineage(definition).flatMap((quota) => [...(quota.rates ?? []), ...tenantRates(quota)]);

export const limitedUnits = (definition: Definition) => [
  ...new Set(allRates(definition).map((it) => it.unit)),
];

export const budgetUnits = (definition: Definition) =>
  allRates(definition).flatMap((it) => (it.period ? it.unit : []));

function definedUnits(definition: Definition): string[] {
  const declared = lineage(definition).flatMap((quota) => quota.units ?? []);
  return [...new Set([...limitedUnits(definition), ...declared])];
}

/** Includes the units whose last rate was removed. */
const acceptedUnits = (definition: Definition) => [
  ...new Set(["requests", ...definedUnits(definition), ...(definition.usage?.units ?? [])]),
];

/** Each of the quota's own rates, with the ID of its window. */
const windowsOf = ({ rates = [], usage }: Definition) =>
  rates.map((rate, at) => ({ ...rate, window: usage?.rates?.[at]?.window }));

/** Drops the units that the quota rejects, and gives each short rate its amount by window ID. */
export function counted({ units, shortTerm = {} }: PresetCost, definition: Definition): Cost {
  const known = acceptedUnits(definition);
  const isKnown = ([unit]: [string, number]) => known.includes(unit) || unit.includes(":");
  const cost = Object.fromEntries(Object.entries(units).filter(isKnown));
  const windows = lineage(definition).flatMap(windowsOf);
  for (const { unit, window, per_seconds = SHORT_TERM_S } of windows) {
    const amount = Object.hasOwn(shortTerm, unit) ? shortTerm[unit] : undefined;
    const isShort = per_seconds < SHORT_TERM_S;
    if (window && isShort && amount !== undefined && amount !== cost[unit]) cost[window] = amount;
  }
  return cost;
}

/** The settlement that returns a whole cost. The units that it does not name have cost 1 each. */
export function refunded(cost: Cost, definition: Definition): Cost {
  // A quota can accept more units than one cost may name. Those with a limit come first.
  const names = new Set(["requests", ...Object.keys(cost), ...acceptedUnits(definition)]);
  return Object.fromEntries([...names].slice(0, COST_NAMES_MAX).map((unit) => [unit, 0]));
}

/** Also lowers each amount to the most that can ever be granted. Settlement charges the rest. */
export function fit(
  estimate: PresetCost,
  { tenant, priority = 0 }: Pick<Demand, "tenant" | "priority">,
  isRefit: boolean,
  definition: Definition,
) {
  const cost = counted(estimate, definition);
  // The cluster reserves the worst case only in budgets, but other rates of money track the bill too.
  const others = allRates(definition).filter(({ unit, period }) => unit === MONEY && !period);
  const worst = estimate.statedWorst?.[MONEY] ?? 0;
  const fitsAll =
    others.length > 0 && others.every(({ burst, count }) => worst <= (burst ?? count));
  if (fitsAll && worst > (cost[MONEY] ?? 0)) cost[MONEY] = worst;
  const limit = (rates: (Rate & { window?: string })[] = [], percent: number) => {
    for (const { unit, window, count, burst } of rates) {
      const name = window && window in cost ? window : unit;
      const most = Math.floor(((burst ?? count) * percent) / 100);
      if ((cost[name] ?? 0) > most) cost[name] = most;
    }
  };
  const hasTenant = tenant || definition.hasDefaultTenant;
  for (const quota of lineage(definition)) {
    limit(windowsOf(quota), 100 - (priority < 0 ? (quota.reserve_percent ?? 0) : 0));
    // Only the cluster knows a tenant's plan, so the smallest is assumed once it has rejected the cost.
    if (hasTenant && (isRefit || !quota.plans)) limit(tenantRates(quota), 100);
  }
  return cost;
}

/** A limit that the preset cannot count must not look enforced. Returns warnings, or throws. */
export function checkUnits(quota: string, estimate: PresetCost, definition: Definition): string[] {
  // No edit removes a unit that has lost its last rate, so a warning about it would never end.
  const units = definedUnits(definition).filter((unit) => unit !== "requests");
  if (estimate.unpriced && limitedUnits(definition).includes(MONEY)) {
    throw new ApiError(
      400,
      "no_price",
      `quota "${quota}" counts ${MONEY}, but ${estimate.unpriced}`,
    );
  }
  const estimated = Object.keys(estimate.units);
  const unfilled = units.filter((unit) => !estimated.includes(unit));
  const warnings = [];
  if (estimate.unmetered && unfilled.length < units.length) {
    warnings.push(`quota "${quota}": ${estimate.unmetered}`);
  }
  if (unfilled.length > 0) {
    warnings.push(
      `quota "${quota}" counts ${unfilled.join(", ")}, but the estimate has ` +
        `${estimated.join(", ") || "no units"}, so each request costs only 1 there; ` +
        `give ${unfilled.includes(MONEY) ? "prices" : "a cost"}`,
    );
  }
  return warnings;
}
