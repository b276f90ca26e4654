// Builds the requests for credits, tenants' assignments and monthly reports.
import { randomUUID } from "node:crypto";
import { checkBoolean, checkNames, checkOptions } from "../base/options";
import { parseRate } from "../base/quota-definition";
import { type ApiRequest, quotaPath } from "../base/thread-messages";
import { shown } from "../errors";

/** The largest `limit` of a report. The cluster's default of 100 would cut an invoice short. */
const TENANTS_MAX = 20_000;

export interface CreditOptions {
  /** Credits this tenant's budget instead of the shared one. */
  tenant?: string | undefined;
  /** The reason, for the audit log. */
  note?: string | undefined;
  /** A repeat with the same key adds nothing. Default: a new key for each call. */
  idempotencyKey?: string | undefined;
}

export interface AssignOptions {
  /** One of the quota's plans. */
  plan?: string | undefined;
  /** The day from 1 to 31 on which the tenant's months begin. */
  startsOn?: number | undefined;
  /** Removes the plan or billing day that is not given, which otherwise keeps its value. */
  replace?: boolean | undefined;
}

export interface UsageOptions {
  /** The month in which the billing month begins, such as `"2026-11"`. */
  month: string;
  by?: "tenant" | undefined;
}

const invalid = (field: string, value: unknown, expected: string) =>
  `invalid ${field}: got ${shown(value)}, expected ${expected}`;

function checkText(field: string, value: string | undefined): void {
  if (typeof (value ?? "") !== "string") throw new TypeError(invalid(field, value, "a string"));
}

/** An empty list stays one item, so that it fails like any other invalid rate. */
const itemsOf = (rate: unknown): unknown[] => (Array.isArray(rate) && rate.length ? rate : [rate]);

function parseCredit(text: unknown) {
  const { unit, count, period, ...others } = typeof text === "string" ? parseRate(text) : {};
  if (period && Object.values(others).every((value) => value === undefined)) {
    return { unit, count, period };
  }
  const expected = "[UNIT=]COUNT/day|week|month without options, such as 5usd/month";
  throw new RangeError(invalid("rate", text, expected));
}

function parseBudget(text: unknown) {
  const match = typeof text === "string" && /^(?:([a-z][a-z0-9_]*)\/)?(day|week|month)$/.exec(text);
  if (match) return { unit: match[1], period: match[2] };
  throw new RangeError(invalid("rate", text, "[UNIT/]day|week|month, such as microusd/month"));
}

/** @internal */
export function creditRequest(quota: string, rate: unknown, options: CreditOptions): ApiRequest {
  checkOptions(options, ["tenant", "note", "idempotencyKey"]);
  const { tenant, note } = options;
  // With a key, a retry after a lost response adds nothing.
  const idempotencyKey = options.idempotencyKey ?? randomUUID();
  checkText("note", note);
  checkText("idempotencyKey", idempotencyKey);
  if (!/^[!-~]+$/.test(idempotencyKey)) {
    const expected = "visible ASCII characters without spaces";
    throw new RangeError(invalid("idempotencyKey", idempotencyKey, expected));
  }
  const body = JSON.stringify({ rates: itemsOf(rate).map(parseCredit), tenant, note });
  return { method: "POST", path: `${quotaPath(quota)}/credits`, body, idempotencyKey };
}

/** @internal */
export function clearCreditsBody(rate: unknown, options: { tenant?: string | undefined }) {
  checkOptions(options, ["tenant"]);
  return { rates: itemsOf(rate).map(parseBudget), tenant: options.tenant };
}

/** @internal */
export function assignBody(options: AssignOptions) {
  checkNames(options, ["plan", "startsOn", "replace"]);
  const { plan, startsOn } = options;
  checkText("plan", plan);
  if (plan === "") {
    throw new RangeError(
      invalid("plan", plan, "the name of a plan; unassignPlan() removes a plan"),
    );
  }
  if (startsOn != null && !(Number.isInteger(startsOn) && startsOn >= 1 && startsOn <= 31)) {
    throw new RangeError(invalid("startsOn", startsOn, "a day from 1 to 31"));
  }
  if (plan == null && startsOn == null) {
    throw new TypeError("invalid options: expected plan, startsOn or both");
  }
  const replace = checkBoolean("replace", options.replace) || undefined;
  return { plan: plan ?? undefined, starts_on: startsOn ?? undefined, replace };
}

/** @internal */
export function usagePath(quota: string, options: UsageOptions): string {
  checkNames(options, ["month", "by"]);
  const { month, by } = options;
  if (typeof month !== "string" || !/^\d{4}-(0[1-9]|1[0-2])$/.test(month)) {
    throw new RangeError(invalid("month", month, 'a year and month, such as "2026-11"'));
  }
  if (by != null && by !== "tenant") throw new RangeError(invalid("by", by, '"tenant"'));
  const tenants = by ? `&by=tenant&limit=${TENANTS_MAX}` : "";
  return `/v1/usage/${encodeURIComponent(`cap:${quota}`)}?month=${month}${tenants}`;
}
