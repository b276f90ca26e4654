import type { QuotaRate, RateUsage, StoredQuota } from "../api/types";
import {
  describeRate,
  describeRateOptions,
  list,
  nameRate,
  number,
  quantity,
  ratePer,
  words,
} from "../format";
import { rateKey } from "../ids";
import { type MeteredRate, meteredRates } from "../rates";
import type { RecentUsage } from "../state/quota";
import { Chart } from "./chart";
import { Card, LoadState } from "./layout";
import { peakSeries, useTimes } from "./usage-series";
import { Badge, Bar, Countdown, Ratio, RunsOut } from "./values";

function VendorLimit({ rate, usage: { vendor } }: MeteredRate) {
  if (!vendor || vendor.count >= rate.count) return null;
  const { limit, count, until } = vendor;
  const yours = `you set ${number(rate.count)}`;
  const slowed = `Slowed to ${number(count)}`;
  let text;
  if (limit == null) text = `${slowed} after refusals by the vendor; ${yours}.`;
  else if (limit >= rate.count) text = `${slowed} because the vendor has little left; ${yours}.`;
  else text = `The vendor allows ${number(limit)}; ${yours}.${count < limit ? ` ${slowed}.` : ""}`;
  return (
    <small class="warn toned">
      {text}{" "}
      <span class="muted">
        Expires in <Countdown at={until} />.
      </span>
    </small>
  );
}

export function Credit({ usage }: { usage?: RateUsage }) {
  if (!usage?.credit) return null;
  return (
    <small class="info toned">Includes a credit of {quantity(usage.credit, usage.unit)}</small>
  );
}

/** A token bucket's meter shows its burst, which is not an amount per window. */
export const meterSpan = (rate: QuotaRate) =>
  rate.burst != null && rate.burst !== rate.count ? "in a burst" : ratePer(rate);

export function RateMeter({ rate, usage }: MeteredRate) {
  return (
    <div class="usage">
      <Ratio value={usage.used} max={usage.limit} unit={usage.unit} />{" "}
      <span class="muted">{meterSpan(rate)}</span>
      <Bar label={nameRate(rate)} value={usage.used} max={usage.limit} />
      <Credit usage={usage} />
      <RunsOut {...usage} />
      <VendorLimit rate={rate} usage={usage} />
    </div>
  );
}

export function Rates({ quota, scarcest }: { quota: StoredQuota; scarcest?: MeteredRate }) {
  const { rates, reserve_percent, follow_vendor } = quota;
  const options = list(
    follow_vendor && "Follows the vendor",
    reserve_percent && `${reserve_percent}% reserve`,
  );
  return (
    <Card title="Rates" aside={options}>
      <div class="body rates">
        {meteredRates(quota).map(({ rate, usage }) => (
          <div key={usage.window} title={list(describeRate(rate), describeRateOptions(rate))}>
            <RateMeter rate={rate} usage={usage} />
            <div>
              {rates.length > 1 && rate === scarcest?.rate && usage.used > 0 && (
                <Badge>Scarcest</Badge>
              )}
              {usage.resets_at && (
                <small>
                  Resets in <Countdown at={usage.resets_at} />
                </small>
              )}
            </div>
          </div>
        ))}
      </div>
    </Card>
  );
}

export function RecentChart({ data, error }: { data?: RecentUsage; error?: Error }) {
  const times = useTimes(data?.history);
  if (!data?.rate) return <LoadState error={error} />;
  const { rate, span, history } = data;
  const title = `${words(rate.period ? (rate.unit ?? "requests") : nameRate(rate))} ${span}`;
  return (
    <Card title={title}>
      <LoadState data={data} error={error} />
      {history.total.peaks.length ? (
        <Chart
          label={`Chart of ${title.toLowerCase()}`}
          times={times}
          series={peakSeries(history.points, rateKey(rate))}
          step={history.step_s}
          height={140}
        />
      ) : (
        <p class="body muted">Not used {span}.</p>
      )}
    </Card>
  );
}
