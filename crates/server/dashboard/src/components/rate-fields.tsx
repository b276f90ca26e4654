import type { QuotaRate, Scalar } from "../api/types";
import { isDollars, parseCount, parseDollars } from "../count";
import { PERIODS } from "../format";
import { dollarsInput, MONEY } from "../money";
import { count, Fields, integer, inUnit, LENGTH, type Specs } from "./form";

/** Forms write money as `$`, because `usd` and `dollars` are valid names of other units. */
export const showUnit = (unit: string) => (unit === MONEY ? "$" : unit);
export const readUnit = (text: string) => (text === "$" ? MONEY : text);

function rateSpecs({ unit, period, style }: QuotaRate, path: string): Specs {
  return {
    count: { ...inUnit(unit, count("Count", "Such as 90k or 500usd")), required: true },
    // A duplicate is reported for the rate as a whole.
    unit: {
      label: "Unit",
      placeholder: "requests",
      hint: "Such as tokens, or $ for money",
      alias: path,
    },
    period: {
      label: "Window",
      options: [
        [undefined, "A length of time"],
        ...PERIODS.map((name): [string, string] => [name, `Calendar ${name}`]),
      ],
    },
    time_zone: Boolean(period) && {
      label: "Time zone",
      placeholder: "UTC",
      hint: "An IANA name, such as America/Los_Angeles",
    },
    starts_on:
      period === "month" && integer("Starts on day", "1", "In a shorter month, its last day"),
    per_seconds: !period && LENGTH,
    style: !period && {
      label: "Style",
      options: [
        [style === "sliding" ? "sliding" : undefined, "Sliding"],
        ["fixed", "Fixed"],
        ["token_bucket", "Token bucket"],
      ],
    },
    burst: style === "token_bucket" && inUnit(unit, count("Burst", "Same as the count")),
  };
}

/** Removes the options that the server rejects for the rate's window and style. */
function fitWindow(rate: QuotaRate) {
  const { unit, count, period, time_zone, starts_on, per_seconds, style, burst } = rate;
  return period
    ? { unit, count, period, time_zone, starts_on: period === "month" ? starts_on : undefined }
    : { unit, count, per_seconds, style, burst: style === "token_bucket" ? burst : undefined };
}

/** Reads a field again when its unit becomes money or stops being it, so that 500 stays 500. */
function convert(value: Scalar, toMoney: boolean) {
  if (value == null) return undefined;
  const text = !toMoney && typeof value === "number" ? dollarsInput(value) : String(value);
  // Like any invalid text, this is reported when the form is submitted.
  return ((toMoney ? parseDollars : parseCount)(text).count ?? text) as number;
}

function fitUnit(old: QuotaRate, next: QuotaRate): QuotaRate {
  const typedDollars = next.count !== old.count && isDollars(String(next.count));
  const unit = next.unit ? readUnit(next.unit) : typedDollars ? MONEY : undefined;
  const isMoney = unit === MONEY;
  if (isMoney === (old.unit === MONEY)) return { ...next, unit };
  return {
    ...next,
    unit,
    count: convert(next.count, isMoney)!,
    burst: convert(next.burst, isMoney),
  };
}

export function RateFields(props: {
  path: string;
  rate: QuotaRate;
  onChange: (rate: QuotaRate) => void;
}) {
  const { path, rate, onChange } = props;
  return (
    <Fields<QuotaRate>
      prefix={`${path}.`}
      specs={rateSpecs(rate, path)}
      value={{ ...rate, unit: rate.unit && showUnit(rate.unit) }}
      onChange={(next) => onChange(fitWindow(fitUnit(rate, next)))}
    />
  );
}
