import { checkCost } from "./base/costs";
import { checkNoOptions, checkOptions } from "./base/options";
import {
  type ApiRequest,
  type Cost,
  decodeError,
  type Demand,
  encodeError,
  type ErrorData,
  type Outcomes,
  quotaPath,
  tenantFields,
} from "./base/thread-messages";
import { checkMs, now, toSeconds } from "./base/time";
import type { Session } from "./cluster/session";
import { checkWorkOptions, inContext, type Tenant } from "./context/defaults";
import { Unavailable } from "./errors";
import {
  assignBody,
  type AssignOptions,
  clearCreditsBody,
  type CreditOptions,
  creditRequest,
  type UsageOptions,
  usagePath,
} from "./quotas/budgets";
import type { CostSource } from "./quotas/cost-source";
import { chooseTenant } from "./quotas/inherited-tenant";
import { Permit } from "./quotas/permit";
import { parseTenant, type TenantStatus } from "./quotas/tenants";
import { type Assignment, type Credits, toView, type UsageReport } from "./quotas/views";
import type { FetchOptions } from "./vendors/fetch";
import type { QuotaChoice } from "./vendors/limiter";
import type { PresetChoice } from "./vendors/presets";

// The bundle evaluates the meters at first use. `import()` would make that use asynchronous.
/* eslint-disable @typescript-eslint/no-require-imports */
const loadFetch = () => require("./vendors/fetch") as typeof import("./vendors/fetch");
const loadLimiter = () => require("./vendors/limiter") as typeof import("./vendors/limiter");
const loadPresets = () => require("./vendors/presets") as typeof import("./vendors/presets");
/* eslint-enable @typescript-eslint/no-require-imports */

const LEASE_MS_DEFAULT = 30_000;
const SHARED_OPTIONS = ["tenant", "priority", "timeoutMs", "cost"];
const TAKE_OPTIONS = [...SHARED_OPTIONS, "signal"];
const TRY_OPTIONS = TAKE_OPTIONS.filter((name) => name !== "timeoutMs");
const CHARGE_OPTIONS = ["tenant", "cost"];
const PERMIT_OPTIONS = [...TAKE_OPTIONS, "leaseMs", "borrow"];
/** @internal */
export const FETCH_OPTIONS = [
  ...SHARED_OPTIONS,
  "leaseMs",
  "borrow",
  "maxRetries",
  "maxHoldMs",
  "fetch",
  "prices",
  "reserveMax",
  "tenantAccounts",
];

export interface ChargeOptions {
  /** Each unit that is not named costs 1. */
  cost?: Cost | undefined;
  /** Default: that of the enclosing context, permit or job. */
  tenant?: Tenant | undefined;
}

export interface TakeOptions extends ChargeOptions {
  /** Higher priorities go first. Default: 0. */
  priority?: number | undefined;
  /** How long to wait before `QuotaTimeout`; 0 means now or never. Default: no limit. */
  timeoutMs?: number | undefined;
  /** Leaves the queue and rejects with the signal's reason. */
  signal?: AbortSignal | undefined;
}

export interface PermitOptions extends TakeOptions {
  /** How long the slot stays taken if this process is killed. Default: 30 s. */
  leaseMs?: number | undefined;
  /** Whether it may use the slots of the enclosing `run()` calls. Default: true. */
  borrow?: boolean | undefined;
}

export interface TakeResult {
  ok: boolean;
  /** After a denial, a lower bound for the time until a retry can succeed, if known. */
  retryAfterMs?: number;
  /** What is left of the rate that such takes would use up first. Absent if there is no rate. */
  remaining?: number;
  limit?: number;
  unit?: string;
  /** The time until that rate's whole limit is available again. */
  resetAfterMs?: number;
}

function tenantPath(tenant: string): string {
  if (typeof tenant !== "string" || !tenant) {
    throw new TypeError("invalid tenant: expected a string that is not empty");
  }
  // A proxy may resolve an unescaped "..", which would address the quota itself.
  return `/tenants/${encodeURIComponent(tenant).replaceAll(".", "%2E")}`;
}

/** A named quota of the cluster. */
export class Quota {
  readonly name: string;
  readonly #session: Session;
  #takePath: string | undefined;

  /** @internal */
  constructor(session: Session, name: string) {
    if (typeof name !== "string" || !name) {
      throw new TypeError("invalid quota name: expected a string that is not empty");
    }
    this.#session = session;
    this.name = name;
  }

  /** Waits for a permit, runs `work`, and releases the permit when `work` returns or throws. */
  async run<T>(work: (permit: Permit) => T | PromiseLike<T>, options?: PermitOptions): Promise<T> {
    if (typeof work !== "function") throw new TypeError("invalid work: expected a function");
    const permit = await this.acquire(options);
    try {
      const result = await permit.lendTo(work, options?.borrow ?? true);
      await permit.release();
      return result;
    } catch (error) {
      await permit.fail(error);
      throw error;
    }
  }

  /** Waits for a permit, which is held until it is released or the process exits. */
  async acquire(options: PermitOptions = {}): Promise<Permit> {
    return await this.#acquire(options);
  }

  /** Waits until the rates have room, and charges them. It takes no slot. */
  async take(options: TakeOptions = {}): Promise<void> {
    const demand = this.#demand(options);
    if (!demand.waits) {
      const [error] = await this.#takeNow(demand, options.signal);
      const denial = error && this.#denial(error, options.signal);
      if (denial) throw decodeError(denial);
      return;
    }
    const { signal } = options;
    const take = () => this.#session.call("take", [demand], signal);
    await this.#session.declared
      .withQuota(this.name, take, { signal, deadline: demand.deadline })
      .catch(this.#failOpen);
  }

  /**
   * Charges the rates if they have room now. Test `ok`: the result is an object, so
   * `if (await quota.tryTake())` is always true.
   */
  async tryTake(options: Omit<TakeOptions, "timeoutMs"> = {}): Promise<TakeResult> {
    // Destructuring as an array would run its iterator, which is slow in an async function.
    const { 0: error, 1: rate } = await this.#takeNow(
      this.#demand(options, TRY_OPTIONS),
      options.signal,
    );
    const denial = error && this.#denial(error, options.signal);
    if (!rate) return denial ? { ok: false, retryAfterMs: denial.retryAfterMs } : { ok: true };
    const result = {
      ok: !denial,
      unit: rate[0],
      limit: rate[1],
      remaining: rate[2],
      resetAfterMs: rate[3],
    };
    return denial ? { ...result, retryAfterMs: denial.retryAfterMs } : result;
  }

  /** Records usage that has already happened, even beyond the limit. */
  async charge(options: ChargeOptions = {}): Promise<void> {
    const demand = this.#demand(options, CHARGE_OPTIONS);
    const path = `${quotaPath(this.name)}/charge`;
    const body = JSON.stringify({ cost: demand.cost, ...tenantFields(demand) });
    const charge = () => this.#session.call("charge", [path, body]);
    await this.#session.declared
      .withQuota(this.name, charge, { limited: false })
      .catch(this.#failOpen);
  }

  /** Pauses the quota, or only one tenant. A backoff that ends later stays in effect. */
  async backoff(durationMs: number, options: { tenant?: string | undefined } = {}): Promise<void> {
    checkOptions(options, ["tenant"]);
    const seconds = toSeconds("durationMs", durationMs, 1);
    await this.#send("POST", "/backoff", { for_s: seconds, tenant: options.tenant });
  }

  /** Reads a tenant's plan, limits, what is left of them, and spending. It charges nothing. */
  tenant(tenant: string): Promise<TenantStatus>;
  async tenant(tenant: string, options?: unknown): Promise<TenantStatus> {
    checkNoOptions(options);
    return parseTenant(await this.#send("GET", tenantPath(tenant)));
  }

  /** Adds to a budget for this period, such as `"5usd/month"`. Needs a billing or admin key. */
  async credit(rate: string | readonly string[], options: CreditOptions = {}): Promise<Credits> {
    return this.#withWarnings<Credits>(
      await this.#request(creditRequest(this.name, rate, options)),
    );
  }

  /** Withdraws this period's credits of a budget, such as `"microusd/month"`. */
  async clearCredits(
    rate: string | readonly string[],
    options: { tenant?: string | undefined } = {},
  ): Promise<Credits> {
    return this.#withWarnings<Credits>(
      await this.#send("POST", "/credits/clear", clearCreditsBody(rate, options)),
    );
  }

  /** Reads a billing month. The report has `incomplete` unless it is exact. */
  async usage(options: UsageOptions): Promise<UsageReport> {
    return toView(await this.#request({ method: "GET", path: usagePath(this.name, options) }));
  }

  /** Sets a tenant's plan or billing day, and keeps the other. Needs a billing or admin key. */
  async assign(tenant: string, options: AssignOptions): Promise<Assignment> {
    return this.#assign(tenant, assignBody(options));
  }

  /** Removes a tenant's plan and billing day. Needs a billing or admin key. */
  unassign(tenant: string): Promise<void>;
  async unassign(tenant: string, options?: unknown): Promise<void> {
    checkNoOptions(options);
    const path = quotaPath(this.name) + tenantPath(tenant);
    const prefer = "return=representation";
    this.#withWarnings(await this.#request({ method: "DELETE", path, prefer }));
  }

  /** Gives a tenant one of the quota's plans. Needs a billing or admin key. */
  assignPlan(tenant: string, plan: string): Promise<void>;
  async assignPlan(tenant: string, plan: string, options?: unknown): Promise<void> {
    checkNoOptions(options);
    await this.#assign(tenant, { plan });
  }

  /** Ends a tenant's plan, and keeps its billing day. Needs a billing or admin key. */
  unassignPlan(tenant: string): Promise<void>;
  async unassignPlan(tenant: string, options?: unknown): Promise<void> {
    checkNoOptions(options);
    await this.#assign(tenant, { no_plan: true });
  }

  /** Returns a `fetch` that holds a permit for each request, until the response's body ends. */
  fetch(preset: PresetChoice = "default", options: FetchOptions = {}): typeof fetch {
    checkWorkOptions(options, FETCH_OPTIONS);
    return Quota.fetchFor(this.#session, this.name, preset, options);
  }

  /** @internal */
  static fetchFor(
    session: Session,
    quota: QuotaChoice,
    preset: PresetChoice,
    options: FetchOptions,
  ) {
    const { tenant, priority, leaseMs, borrow } = options;
    const [{ Limiter }, { limitedFetch }, { findPreset }] = [
      loadLimiter(),
      loadFetch(),
      loadPresets(),
    ];
    const limiter = new Limiter(findPreset(preset), quota, options, (it) => session.warnRarely(it));
    return limitedFetch(limiter, options, (name, cost, timeoutMs, signal) =>
      new Quota(session, name).#acquire(
        { tenant, priority, timeoutMs, leaseMs, borrow, signal },
        cost,
      ),
    );
  }

  async #assign(tenant: string, body: object): Promise<Assignment> {
    const stored = await this.#send("PUT", tenantPath(tenant), body);
    return this.#withWarnings<Assignment>({ overrides: [], ...stored });
  }

  /** Converts the response to an edit, and logs its warnings. */
  #withWarnings<T extends Assignment | Credits>(response: object): T {
    const view = toView<T>({ warnings: [], ...response });
    const subject = `quota "${this.name}"${view.tenant ? `, tenant "${view.tenant}"` : ""}`;
    for (const { message } of view.warnings) this.#session.warn(`${subject}: ${message}`);
    return view;
  }

  #send(method: ApiRequest["method"], suffix: string, body?: object) {
    return this.#request({
      method,
      path: quotaPath(this.name) + suffix,
      body: JSON.stringify(body),
    });
  }

  #request(request: ApiRequest) {
    const send = () => this.#session.request<object>(request);
    return this.#session.declared.withQuota(this.name, send, { limited: false });
  }

  #takeNow(demand: Demand, signal: AbortSignal | undefined) {
    const path = (this.#takePath ??= `${quotaPath(this.name)}/take`);
    const take = () => this.#session.takeNow(path, demand, signal);
    if (!this.#session.declared.has(this.name)) return take();
    const takeOrThrow = async () => {
      const outcome = await take();
      const [error] = outcome;
      if (error?.code === "unknown_pool") throw decodeError(error);
      return outcome;
    };
    return this.#session.declared
      .withQuota(this.name, takeOrThrow, { signal })
      .catch((error): Outcomes["tryTake"] => {
        // An outage during the declaration may fail open, like one during the take.
        if (!(error instanceof Unavailable)) throw error;
        return [encodeError(error)];
      });
  }

  /** A denial is common, so it is returned. Any other error is thrown, unless the take fails open. */
  #denial(error: ErrorData, signal: AbortSignal | undefined): ErrorData | undefined {
    if (error.name === "QuotaTimeout" || error.name === "QueueFull") return error;
    signal?.throwIfAborted();
    this.#failOpen(decodeError(error));
    return undefined;
  }

  readonly #failOpen = (error: unknown) => this.#session.failOpen(error, this.name);

  #acquire(options: PermitOptions, cost?: CostSource) {
    const base = this.#demand(options, PERMIT_OPTIONS);
    const leaseS = Math.ceil(checkMs("leaseMs", options.leaseMs ?? LEASE_MS_DEFAULT, 1000) / 1000);
    const demand = Object.assign(base, { leaseS });
    return Permit.acquire(this.#session, demand, options.borrow ?? true, options.signal, cost);
  }

  #demand(options: TakeOptions, known = TAKE_OPTIONS): Demand {
    checkWorkOptions(options, known);
    const { cost, tenant: named, priority, timeoutMs = Infinity } = inContext(options);
    const { tenant, tenantSource } = chooseTenant(this.#session, this.name, named);
    if (timeoutMs !== Infinity) checkMs("timeoutMs", timeoutMs);
    return {
      quota: this.name,
      cost: cost === undefined ? undefined : checkCost(cost),
      tenant,
      tenantSource,
      priority,
      waits: timeoutMs > 0,
      deadline: timeoutMs === Infinity ? Infinity : now() + timeoutMs,
    };
  }
}
