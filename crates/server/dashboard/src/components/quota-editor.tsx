import type { Quota, QuotaRate } from "../api/types";
import { duration, PERIODS } from "../format";
import { useIsAdmin } from "../state/session";
import { count, Fields, integer, type Specs } from "./form";
import { Card } from "./layout";

const RATES_MAX = 8;

export const NEW_RATE: QuotaRate = { count: 100, per_seconds: 60 };

function rateSpecs({ period, per_seconds, style }: QuotaRate, path: string): Specs {
  const length = Number(per_seconds) >= 60 ? duration(Number(per_seconds)) : undefined;
  return {
    count: { ...count("Count", "Such as 500 or 90k"), required: true },
    // A duplicate is reported for the rate as a whole.
    unit: { label: "Unit", placeholder: "requests", alias: path },
    period: {
      label: "Window",
      options: [
        [undefined, "A number of seconds"],
        ...PERIODS.map((name): [string, string] => [name, `Calendar ${name}`]),
      ],
    },
    time_zone: Boolean(period) && {
      label: "Time zone",
      placeholder: "UTC",
      hint: "An IANA name, such as America/Los_Angeles",
    },
    per_seconds: !period && { ...integer("Seconds", undefined, length), required: true },
    style: !period && {
      label: "Style",
      options: [
        [style === "sliding" ? "sliding" : undefined, "Sliding"],
        ["fixed", "Fixed"],
        ["token_bucket", "Token bucket"],
      ],
    },
    burst: style === "token_bucket" && count("Burst", "Same as the count"),
  };
}

/** Removes the options that the server rejects for the rate's window and style. */
function fitWindow({ unit, count, period, time_zone, per_seconds, style, burst }: QuotaRate) {
  return period
    ? { unit, count, period, time_zone }
    : { unit, count, per_seconds, style, burst: style === "token_bucket" ? burst : undefined };
}

type Limits = NonNullable<Quota["per_tenant"]>;

function LimitsCard<T extends Limits>({
  title,
  prefix = "",
  specs,
  value,
  onChange,
}: {
  title: string;
  prefix?: string;
  specs: Specs;
  value: T;
  onChange: (value: T) => void;
}) {
  const admin = useIsAdmin();
  const { rates = [] } = value;
  const setRates = (rates: QuotaRate[]) => onChange({ ...value, rates });
  const add = (
    <button
      type="button"
      class="small"
      disabled={rates.length >= RATES_MAX}
      onClick={() => setRates([...rates, NEW_RATE])}
    >
      Add rate
    </button>
  );
  return (
    <Card title={title} aside={admin && add}>
      <div class="body">
        <Fields prefix={prefix} specs={specs} value={value} onChange={onChange} />
      </div>
      {rates.map((rate, index) => {
        const [name, path] = [`Rate ${index + 1}`, `${prefix}rates[${index}]`];
        return (
          <div key={index} class="limit" role="group" aria-label={name}>
            <h3>{name}</h3>
            <Fields
              prefix={`${path}.`}
              specs={rateSpecs(rate, path)}
              value={rate}
              onChange={(next) => setRates(rates.with(index, fitWindow(next)))}
            />
            {admin && (
              <button
                type="button"
                class="small"
                onClick={() => setRates(rates.toSpliced(index, 1))}
              >
                Remove
              </button>
            )}
          </div>
        );
      })}
    </Card>
  );
}

/** The fields of a quota other than its name. */
export function QuotaEditor({
  quota,
  onChange,
}: {
  quota: Quota;
  onChange: (quota: Quota) => void;
}) {
  return (
    <>
      <LimitsCard
        title="Limits"
        value={quota}
        onChange={onChange}
        specs={{
          max: count("Max jobs", "Unlimited", "At once"),
          queue: count("Max queued jobs", "10000", "With 0, nothing waits"),
          reserve_percent: integer("Reserve (%)", "0", "Left unused by work of negative priority"),
        }}
      />
      <LimitsCard
        title="Limits of each tenant"
        prefix="per_tenant."
        value={quota.per_tenant ?? {}}
        onChange={(per_tenant) => onChange({ ...quota, per_tenant })}
        specs={{
          max: count("Max jobs", "Unlimited", "At once"),
          queue: count("Max queued jobs", "Unlimited"),
        }}
      />
    </>
  );
}
