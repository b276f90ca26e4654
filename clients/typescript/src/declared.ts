// Quotas that the code declares: created if they are missing, and never overwritten.
import { encodeDefinition, type QuotaDefinition } from "./definition";
import { ApiError } from "./errors";
import { type ApiRequest, quotaPath } from "./protocol";
import type { Warning } from "./views";

interface Limits {
  max?: number | null;
  queue?: number;
  reserve_percent?: number;
  rates?: Record<string, unknown>[];
  per_tenant?: Limits;
  parents?: string[];
  units?: string[];
  plans?: Record<string, Limits>;
  weight?: number;
  follow_vendor?: boolean;
}

/** @internal */
export class Declared {
  readonly #definitions = new Map<string, Limits>();
  readonly #compared = new Set<string>();

  constructor(
    private readonly request: (request: ApiRequest) => Promise<unknown>,
    private readonly warn: (message: string) => void,
  ) {}

  add(quota: string, definition: QuotaDefinition): void {
    // As the cluster gets it: without undefined, and with null for Infinity.
    const limits = JSON.parse(JSON.stringify(encodeDefinition(definition))) as Limits;
    this.#definitions.set(quota, limits);
  }

  has(quota: string): boolean {
    return this.#definitions.has(quota);
  }

  /** Runs an operation, and repeats it after creating its quota. */
  withQuota<T>(quota: string, use: () => Promise<T>): Promise<T> {
    const limits = this.#definitions.get(quota);
    if (!limits) return use();
    if (!this.#compared.has(quota)) void this.#compare(quota, limits);
    return use().catch(async (error) => {
      if (!(error instanceof ApiError && error.code === "unknown_pool")) throw error;
      await this.#create(quota, limits);
      return use();
    });
  }

  /** Stores a definition, and logs the cluster's warnings about it. */
  async store(quota: string, body: string): Promise<void> {
    const stored = await this.request({ method: "PUT", path: quotaPath(quota), body });
    const { usage } = stored as { usage?: { warnings?: Warning[] } };
    for (const { message } of usage?.warnings ?? []) this.warn(`quota "${quota}": ${message}`);
  }

  async #create(quota: string, limits: Limits, visited = new Set<string>()): Promise<void> {
    visited.add(quota);
    // A declared parent may never be used directly.
    for (const name of limits.parents ?? []) {
      const parent = this.#definitions.get(name);
      if (parent && !visited.has(name)) await this.#create(name, parent, visited);
    }
    // Revision 0 only matches a quota that does not exist.
    const body = JSON.stringify({ ...limits, revision: 0 });
    await this.store(quota, body).catch((error) => {
      if (!(error instanceof ApiError)) throw error;
      if (error.status === 412) return;
      const detail = `quota "${quota}" does not exist, and cannot be created: ${error.detail}`;
      throw new ApiError(error.status, error.code, detail, error.field);
    });
  }

  async #compare(quota: string, limits: Limits): Promise<void> {
    this.#compared.add(quota);
    try {
      const stored = await this.request({ method: "GET", path: quotaPath(quota) });
      const fields = differences(limits, stored as Limits);
      if (fields.length === 0) return;
      this.warn(
        `quota "${quota}" is stored with a different ${fields.join(" and ")} than the code declares; ` +
          "the stored limits apply, and `fermata quota set` changes them",
      );
    } catch {
      // The operation reports it, and the next one compares.
      this.#compared.delete(quota);
    }
  }
}

function differences(declared: Limits, stored: Limits): string[] {
  const given = (["queue", "reserve_percent"] as const).filter((name) => name in declared);
  const fields: string[] = (["max", ...given] as const).filter(
    (name) => (declared[name] ?? null) !== (stored[name] ?? null),
  );
  const rates = declared.rates ?? [];
  const storedRates: typeof rates = (stored.rates ?? []).map((rate) => ({ starts_on: 1, ...rate }));
  // The cluster adds defaults to each rate.
  const isStored = (rate: object) =>
    storedRates.some((other) =>
      Object.entries({ unit: "requests", ...rate }).every(([name, value]) => other[name] === value),
    );
  if (rates.length !== storedRates.length || !rates.every(isStored)) fields.push("rate");
  const hasTenants = declared.per_tenant ?? stored.per_tenant;
  if (hasTenants && differences(declared.per_tenant ?? {}, stored.per_tenant ?? {}).length > 0) {
    fields.push("perTenant");
  }
  if (declared.follow_vendor && !stored.follow_vendor) fields.push("followVendor");
  for (const name of ["parents", "units"] as const) {
    if (declared[name] && !areSameNames(declared[name], stored[name] ?? [])) fields.push(name);
  }
  if (declared.plans && !areSamePlans(declared.plans, stored.plans ?? {})) fields.push("plans");
  return fields;
}

const areSameNames = (declared: string[], stored: string[]) =>
  declared.length === stored.length && declared.every((name) => stored.includes(name));

function areSamePlans(declared: Record<string, Limits>, stored: Record<string, Limits>): boolean {
  const isSame = (plan: Limits, other: Limits) =>
    (plan.weight ?? 1) === (other.weight ?? 1) && differences(plan, other).length === 0;
  return (
    areSameNames(Object.keys(declared), Object.keys(stored)) &&
    Object.entries(declared).every(([name, plan]) => isSame(plan, stored[name]!))
  );
}
