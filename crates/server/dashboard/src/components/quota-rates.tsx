import type { StoredQuota } from "../api/types";
import { describeRateFully, list, nameRate, unitName, words } from "../format";
import { rateKey } from "../ids";
import { isRate, limitsOf } from "../rates";
import type { RecentUsage } from "../state/quota";
import { Chart } from "./chart";
import { Card, LoadState } from "./layout";
import { LimitMeter } from "./limit-meter";
import { peakSeries, useTimes } from "./usage-series";
import { Badge, Countdown } from "./values";

export function Rates({ quota }: { quota: StoredQuota }) {
  const { rates, reserve_percent, follow_vendor } = quota;
  const options = list(
    follow_vendor && "Follows the vendor",
    reserve_percent && `${reserve_percent}% reserve`,
  );
  return (
    <Card title="Rates" aside={options}>
      <div class="body rates">
        {limitsOf(quota.usage, quota.name)
          .filter(isRate)
          .map((limit) => (
            <div key={limit.name} title={describeRateFully(limit.rate)}>
              <LimitMeter limit={limit} condition={quota.usage.condition} brief />
              <div>
                {rates.length > 1 && limit.scarcest && limit.used > 0 && <Badge>Scarcest</Badge>}
                {limit.resets_at && (
                  <small>
                    Resets in <Countdown at={limit.resets_at} />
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
  const title = `${words(rate.period ? unitName(rate.unit) : nameRate(rate))} ${span}`;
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
