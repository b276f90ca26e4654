// Fits a preset's cost to a quota, which rejects unknown units and costs above its capacity.
import { isDeepStrictEqual } from "node:util";
import { ApiError } from "../errors";
import { type Cost, type Demand, quotaPath } from "../protocol";
import { now } from "../time";
import { bodyOf } from "./answer";
import type { Cluster } from "./cluster";
import type { Signal } from "./signal";
import { briefly } from "./tasks";

/** How long an edit that adds a unit or raises a limit can go unnoticed. */
const FRESH_MS = 2000;
/** How long an unused definition is kept. */
const KEEP_MS = 60_000;

interface Rate {
  unit: string;
  count: number;
  burst?: number;
}

export interface Definition {
  rates?: Rate[];
  per_tenant?: { rates?: Rate[] };
  reserve_percent?: number;
  /** Whether the API key gives a tenant to work without one. */
  hasDefaultTenant?: boolean;
}

interface Entry {
  definition: Definition;
  readAt: number;
  refresh?: Promise<Definition>;
}

export const isCostError = (error: unknown) =>
  error instanceof ApiError && error.status === 400 && /^cost\b/.test(error.field ?? "");

/** Definitions are read only after a cost was rejected, so a cost that fits needs no request. */
export class Definitions {
  readonly #cluster: Cluster;
  readonly #cache = new Map<string, Entry>();

  constructor(cluster: Cluster) {
    this.#cluster = cluster;
  }

  /** Returns the known definition. If `adjust` changes `cost` under it, it is a recent one. */
  async current(quota: string, cost: Cost, adjust: (cost: Cost, definition: Definition) => Cost) {
    const entry = this.#cache.get(quota);
    if (!entry) return undefined;
    const { definition, readAt } = entry;
    if (readAt > now() - FRESH_MS || isDeepStrictEqual(adjust(cost, definition), cost)) {
      return definition;
    }
    entry.refresh ??= this.read(quota).catch(() => {
      // The request that needs the definition reports the error.
      this.#cache.delete(quota);
      return definition;
    });
    return briefly(entry.refresh, definition);
  }

  async read(quota: string, signal?: Signal): Promise<Definition> {
    const get = (path: string) => this.#cluster.send({ method: "GET", path }, { signal });
    const answer = await get(quotaPath(quota));
    const body = bodyOf<Definition>(answer);
    if (body.per_tenant?.rates?.length) {
      const session = bodyOf<{ tenants?: string[] }>(await get("/v1/session"));
      body.hasDefaultTenant = Boolean(session.tenants?.length);
    }
    for (const [name, { readAt }] of this.#cache)
      if (readAt < now() - KEEP_MS) this.#cache.delete(name);
    this.#cache.set(quota, { definition: body, readAt: answer.sentAt });
    return body;
  }
}

function unitsOf(definition: Definition): string[] {
  const rates = [...(definition.rates ?? []), ...(definition.per_tenant?.rates ?? [])];
  return [...new Set(rates.map((it) => it.unit))];
}

/** Drops the units that the quota does not count. */
export function knownUnits(cost: Cost, definition: Definition): Cost {
  const known = ["requests", ...unitsOf(definition)];
  return Object.fromEntries(Object.entries(cost).filter(([unit]) => known.includes(unit)));
}

/** Returns a warning if an estimate has none of the quota's units, which suggests a typo. */
export function mismatch({ quota, cost = {} }: Demand, definition: Definition): string | undefined {
  const isCustom = (unit: string) => unit !== "requests";
  const counted = unitsOf(definition).filter(isCustom);
  const estimated = Object.keys(cost).filter(isCustom);
  if (!counted.length || !estimated.length) return undefined;
  if (counted.some((unit) => estimated.includes(unit))) return undefined;
  return (
    `quota "${quota}" counts ${counted.join(", ")}, but the estimate has ` +
    `${estimated.join(", ")}, so each request costs only 1`
  );
}

/** Also lowers each amount to the most that can ever be granted. */
export function fit({ cost = {}, tenant, priority = 0 }: Demand, definition: Definition): Cost {
  const fitted = knownUnits(cost, definition);
  const limit = (rates: Rate[] = [], percent: number) => {
    for (const { unit, count, burst } of rates) {
      const most = Math.floor(((burst ?? count) * percent) / 100);
      if ((fitted[unit] ?? 0) > most) fitted[unit] = most;
    }
  };
  limit(definition.rates, 100 - (priority < 0 ? (definition.reserve_percent ?? 0) : 0));
  if (tenant || definition.hasDefaultTenant) limit(definition.per_tenant?.rates, 100);
  return fitted;
}
