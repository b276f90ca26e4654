// Converts a quota's definition to the HTTP API's form. The cluster validates the numbers.
import { shown } from "./errors";
import { checkNames } from "./options";
import { parseSeconds } from "./time";

export interface QuotaLimits {
  /** Permits and jobs that may run at once. Default: unlimited. */
  max?: number;
  /** Requests that may wait. */
  queue?: number;
  /** Rates as in the CLI: `"500/1m"`, `"tokens=90000/1m,burst=20000"`, `"tokens=50000000/month"`. */
  rate?: string | readonly string[];
}

export interface QuotaDefinition extends QuotaLimits {
  /** The limits of each tenant, inside the quota's own. */
  perTenant?: QuotaLimits;
  /** The share of each limit that work of negative priority leaves unused. */
  reservePercent?: number;
}

const LIMITS = ["max", "queue", "rate"];
/** The other fields of the HTTP API's quota, which are passed on. */
const API_FIELDS = ["rates", "per_tenant", "reserve_percent", "revision", "name", "pool", "usage"];

/** @internal */
export function encodeDefinition(definition: QuotaDefinition) {
  // No default, because an empty definition would remove the limits of an existing quota.
  const { perTenant, reservePercent, ...limits } = checkObject("definition", definition);
  checkNames(definition, [...LIMITS, "perTenant", "reservePercent"], API_FIELDS);
  if (perTenant) checkNames(checkObject("perTenant", perTenant), LIMITS, ["rates"], "perTenant.");
  return {
    per_tenant: perTenant && encodeLimits(perTenant, "perTenant."),
    reserve_percent: reservePercent,
    ...encodeLimits(limits),
  };
}

function checkObject<T>(name: string, value: T): T {
  if (typeof value === "object" && value !== null) return value;
  throw new TypeError(`invalid ${name}: got ${shown(value)}, expected limits such as { max: 5 }`);
}

function encodeLimits({ rate = [], ...rest }: QuotaLimits, prefix = "") {
  for (const [name, value] of Object.entries({ max: rest.max, queue: rest.queue })) {
    // JSON would turn NaN into null, which means unlimited.
    if (value != null && value !== Infinity && !Number.isInteger(value)) {
      throw new TypeError(`invalid ${prefix}${name}: got ${shown(value)}, expected an integer`);
    }
  }
  return { rates: [rate].flat().map(parseRate), ...rest };
}

function parseRate(text: string) {
  const invalid = () =>
    new RangeError(
      `invalid rate ${JSON.stringify(text)}: expected [UNIT=]COUNT/LENGTH, such as 500/1m or ` +
        "tokens=50000000/month, and optionally ,style= ,burst= or ,time_zone=",
    );
  const syntax = /^(?:(\w+)=)?(\d+)\/(\w+)((?:,(?:style=[\w-]+|burst=\d+|time_zone=[^,]+))*)$/;
  const [, unit, count, length, rest = ""] = syntax.exec(text) ?? [];
  if (!length) throw invalid();
  const period = /^(day|week|month)$/.test(length) ? length : undefined;
  const seconds = parseSeconds(length.replace(/^([smhd])(ec|econd|in|inute|our)?$/, "1$1"));
  if (!period && !seconds) throw invalid();
  const option = (name: string) => new RegExp(`,${name}=([^,]+)`).exec(rest)?.[1];
  const burst = option("burst");
  return {
    unit,
    count: Number(count),
    period,
    per_seconds: period ? undefined : seconds,
    style: option("style")?.replace("-", "_") ?? (burst && "token_bucket"),
    burst: burst && Number(burst),
    time_zone: option("time_zone"),
  };
}
