// Converts a quota's definition to the HTTP API's form. The cluster validates the numbers.
import { shown } from "../errors";
import { checkBoolean, checkNames, isRecord } from "./options";
import { MONEY } from "./thread-messages";
import { parseSeconds } from "./time";

export interface QuotaLimits {
  /** Permits and jobs that may run at once. Default: unlimited. */
  max?: number | undefined;
  /** Requests that may wait. */
  queue?: number | undefined;
  /** Rates as in the CLI: `"500/1m"`, `"tokens=90k/1m,burst=20k"`, `"500usd/month"`. */
  rate?: string | readonly string[] | undefined;
}

/** A plan follows the limits of `perTenant` that it omits. `"none"` lifts one. */
export interface QuotaPlan {
  max?: number | "none" | undefined;
  queue?: number | "none" | undefined;
  /** Also accepts `"tokens=none/month"`. */
  rate?: string | readonly string[] | undefined;
  /** Scales a tenant's share of a contended quota. Default: 1. */
  weight?: number | undefined;
}

export interface QuotaDefinition extends QuotaLimits {
  /** The limits of each tenant, inside the quota's own. */
  perTenant?: QuotaLimits | undefined;
  /** The share of each limit that work of negative priority leaves unused. */
  reservePercent?: number | undefined;
  /** The names of quotas that all work of this one must also pass. */
  parents?: string | readonly string[] | undefined;
  /** Named changes to `perTenant`. */
  plans?: Readonly<Record<string, QuotaPlan>> | undefined;
  /** Whether reports of the vendor's limits may lower the rates for a while. */
  followVendor?: boolean | undefined;
  /** Units that it accepts and records although no rate limits them. */
  units?: string | readonly string[] | undefined;
}

const LIMITS = ["max", "queue", "rate"];
/** The other fields of the HTTP API's quota, so that one that was read can be edited and stored. */
const API_FIELDS = [
  "rates",
  "per_tenant",
  "reserve_percent",
  "follow_vendor",
  "revision",
  "name",
  "pool",
  "usage",
];

const GROUPED = /[1-9]\d{0,2}(?:[,_]\d{3})+/.source;
const DECIMALS = /(?:\.\d+)?/.source;
const DOLLARS = `(?:${GROUPED}${DECIMALS}|\\d+${DECIMALS}[kKmMBG]?)(?:usd|USD)`;
const COUNT = `${DOLLARS}|${GROUPED}|\\d+(?:${DECIMALS}[kKmMBG])?`;
const USD = /usd$/i;
const OPTION = `style=[\\w-]+|burst=(?:${COUNT})|time_zone=[^,]+|starts_on=\\d+`;
const RATE = new RegExp(`^(?:(\\w+)=)?(${COUNT})(?:/| per )(\\w+)((?:,(?:${OPTION}))*)$`);
const LIFTED = /^(?:(\w+)=)?none(?:\/| per )(\w+)$/;
const ZEROS: Record<string, number> = { k: 3, K: 3, M: 6, B: 9, G: 9 };

/** @internal */
export function encodeDefinition(definition: QuotaDefinition) {
  // No default, because an empty definition would remove the limits of an existing quota.
  const { perTenant, reservePercent, parents, plans, followVendor, units, ...limits } = checkObject(
    "definition",
    definition,
  );
  checkNames(definition, [
    ...LIMITS,
    "perTenant",
    "reservePercent",
    "parents",
    "plans",
    "followVendor",
    "units",
    ...API_FIELDS,
  ]);
  if (perTenant)
    checkNames(checkObject("perTenant", perTenant), [...LIMITS, "rates"], "perTenant.");
  return {
    per_tenant: perTenant && encodeLimits(perTenant, "perTenant."),
    reserve_percent: reservePercent,
    parents: encodeNames("parents", parents, "quotas"),
    units: encodeNames("units", units, "units"),
    plans: encodePlans(plans),
    follow_vendor: checkBoolean("followVendor", followVendor) ?? undefined,
    ...encodeLimits(limits),
  };
}

function encodeNames(field: string, value: string | readonly string[] | undefined, kind: string) {
  if (value == null) return undefined;
  const names = [value].flat();
  if (names.some((name) => typeof name !== "string")) {
    throw new TypeError(`invalid ${field}: got ${shown(value)}, expected names of ${kind}`);
  }
  return names;
}

function encodePlans(plans: QuotaDefinition["plans"]) {
  if (plans == null) return undefined;
  if (!isRecord(plans)) {
    throw new TypeError("invalid plans: expected limits by name, such as { gold: { max: 10 } }");
  }
  const entries = Object.entries(plans).map(([name, plan]) => {
    const field = `plans.${name}`;
    checkNames(checkObject(field, plan), [...LIMITS, "weight", "rates", "none"], `${field}.`);
    if (!Number.isInteger(plan.weight ?? 1)) {
      throw new TypeError(
        `invalid ${field}.weight: got ${shown(plan.weight)}, expected an integer`,
      );
    }
    return [name, encodePlan(plan, `${field}.`)] as const;
  });
  return Object.fromEntries(entries);
}

function encodePlan(
  { none: given = [], ...plan }: QuotaPlan & { none?: string[] },
  prefix: string,
) {
  const none = [...given];
  for (const name of ["max", "queue"] as const) {
    // JSON would turn Infinity into null, and the plan would then follow `perTenant`.
    if (plan[name] !== "none" && plan[name] !== Infinity) continue;
    none.push(name);
    delete plan[name];
  }
  if (plan.rate != null) {
    const rates = [plan.rate].flat();
    none.push(...rates.flatMap((text) => liftedRate(text) ?? []));
    plan.rate = rates.filter((text) => !liftedRate(text));
  }
  return { ...encodeLimits(plan as QuotaLimits, prefix), none: none.length > 0 ? none : undefined };
}

/** The cluster's name of the limit that a text such as `tokens=none/month` lifts. */
function liftedRate(text: string): string | undefined {
  const [, unit = "requests", length] = LIFTED.exec(text) ?? [];
  if (!length) return undefined;
  const { period, per_seconds } = parseRate(`1/${length}`);
  return `${unit}/${period ?? `${per_seconds}s`}`;
}

function checkObject<T>(name: string, value: T): T {
  if (isRecord(value)) return value;
  throw new TypeError(`invalid ${name}: got ${shown(value)}, expected limits such as { max: 5 }`);
}

function encodeLimits({ rate, ...rest }: QuotaLimits, prefix = "") {
  for (const [name, value] of Object.entries({ max: rest.max, queue: rest.queue })) {
    // JSON would turn NaN into null, which means unlimited.
    if (value != null && value !== Infinity && !Number.isInteger(value)) {
      throw new TypeError(`invalid ${prefix}${name}: got ${shown(value)}, expected an integer`);
    }
  }
  return { rates: rate === undefined ? undefined : [rate].flat().map(parseRate), ...rest };
}

/** @internal */
export function parseRate(text: string) {
  const invalid = () =>
    new RangeError(
      `invalid rate ${JSON.stringify(text)}: expected [UNIT=]COUNT/LENGTH, such as 500/1m, ` +
        "tokens=90k/1m or 500usd/month, and optionally ,style= ,burst= ,time_zone= or ,starts_on=",
    );
  if (String(text).includes("$")) {
    throw new RangeError(`invalid rate "${text}": write dollars without $, such as 500usd/month`);
  }
  const [, namedUnit, count = "", length, rest = ""] = RATE.exec(text) ?? [];
  if (!length) throw invalid();
  const period = /^(day|week|month)$/.test(length) ? length : undefined;
  const seconds = parseSeconds(length.replace(/^([smhd])(ec|econd|in|inute|our)?$/, "1$1"));
  if (!period && !seconds) throw invalid();
  const option = (name: string) => new RegExp(`,${name}=((?:[^,]|,[0-9])+)`).exec(rest)?.[1];
  const burst = option("burst");
  const unit = namedUnit ?? (USD.test(count) ? MONEY : undefined);
  if (namedUnit && USD.test(count)) {
    throw new RangeError(
      `invalid rate "${text}": write dollars without a unit, such as 500usd/month`,
    );
  }
  if (unit !== MONEY && USD.test(burst ?? "")) {
    throw new RangeError(`invalid rate "${text}": a burst in dollars requires a rate in dollars`);
  }
  const startsOn = option("starts_on");
  if (startsOn && (period !== "month" || Number(startsOn) < 1 || Number(startsOn) > 31)) {
    throw new RangeError(
      `invalid rate "${text}": starts_on requires a monthly rate and a day from 1 to 31`,
    );
  }
  return {
    unit,
    count: parseCount(count),
    period,
    per_seconds: period ? undefined : seconds,
    style: option("style")?.replace("-", "_") ?? (burst && "token_bucket"),
    burst: burst && parseCount(burst),
    time_zone: option("time_zone"),
    starts_on: startsOn && Number(startsOn),
  };
}

function parseCount(text: string): number {
  const invalid = (problem: string) => new RangeError(`invalid rate: "${text}" ${problem}`);
  const isDollars = USD.test(text);
  const number = text.replace(USD, "");
  if (number.endsWith("m")) {
    throw invalid("is ambiguous, since m also means minutes; write M for millions");
  }
  const zeros = (ZEROS[number.slice(-1)] ?? 0) + (isDollars ? 6 : 0);
  const [whole, fraction = ""] = text.replace(/[^\d.]/g, "").split(".");
  if (fraction.length > zeros) {
    throw invalid(isDollars ? "has more than 6 decimals" : "is not a whole number");
  }
  return Number(whole + fraction.padEnd(zeros, "0"));
}
