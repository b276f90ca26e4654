// Fits a preset's cost to a quota, which rejects unknown units and costs above its capacity.
import { ApiError } from "../errors";
import { type Cost, type Demand, quotaPath } from "../protocol";
import { now } from "../time";
import type { Cluster } from "./cluster";

/** How long an edit that adds a unit or raises a limit can go unnoticed. */
const CACHE_MS = 60_000;

interface Rate {
  unit: string;
  count: number;
  burst?: number;
}

export interface Definition {
  rates?: Rate[];
  per_tenant?: { rates?: Rate[] };
  reserve_percent?: number;
}

export const isCostError = (error: unknown) =>
  error instanceof ApiError && error.status === 400 && /^cost\b/.test(error.field ?? "");

/** Definitions are read only after a cost was rejected, so a cost that fits needs no request. */
export class Definitions {
  readonly #cluster: Cluster;
  readonly #cache = new Map<string, { definition: Definition; readAt: number }>();

  constructor(cluster: Cluster) {
    this.#cluster = cluster;
  }

  cached(quota: string): Definition | undefined {
    const entry = this.#cache.get(quota);
    return entry && entry.readAt > now() - CACHE_MS ? entry.definition : undefined;
  }

  async read(quota: string, signal?: AbortSignal): Promise<Definition> {
    const request = { method: "GET", path: quotaPath(quota) } as const;
    const { body, sentAt } = await this.#cluster.send<Definition>(request, { signal });
    for (const name of this.#cache.keys()) if (!this.cached(name)) this.#cache.delete(name);
    this.#cache.set(quota, { definition: body, readAt: sentAt });
    return body;
  }
}

/** Drops the units that the quota does not count. */
export function knownUnits(cost: Cost, definition: Definition): Cost {
  const rates = [...(definition.rates ?? []), ...(definition.per_tenant?.rates ?? [])];
  const isKnown = (unit: string) => unit === "requests" || rates.some((it) => it.unit === unit);
  return Object.fromEntries(Object.entries(cost).filter(([unit]) => isKnown(unit)));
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
  if (tenant) limit(definition.per_tenant?.rates, 100);
  return fitted;
}
