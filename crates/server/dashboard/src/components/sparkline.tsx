import { useEffect, useRef, useState } from "preact/hooks";
import { get, resource, withQuery } from "../api/http";
import type { UsageHistory } from "../api/types";
import { abbreviate, unitName } from "../format";
import { dollars, MONEY } from "../money";
import { amountOf } from "../rates";
import { clockSteps, inSeconds } from "../state/clock";
import { useLastLoaded, usePoll } from "../state/poll";

const MINUTES = 60;
const HEIGHT = 20;

function useOnScreen() {
  const ref = useRef<HTMLDivElement>(null);
  const [onScreen, setOnScreen] = useState(false);
  useEffect(() => {
    const observer = new IntersectionObserver((all) => setOnScreen(all.at(-1)!.isIntersecting));
    observer.observe(ref.current!);
    return () => observer.disconnect();
  }, []);
  return [ref, onScreen] as const;
}

/** A quota's last hour by minute. Each chart costs a request, so only those on the screen load. */
export function Sparkline({ pool, unit }: { pool: string; unit?: string }) {
  const [ref, onScreen] = useOnScreen();
  const key = `${pool} ${clockSteps.use()}`;
  const load = () =>
    get<UsageHistory>(
      withQuery(resource("usage", pool), { since: inSeconds(-60 * MINUTES), step: "minute" }),
    );
  const { data, error } = usePoll(onScreen ? key : undefined, load, 30_000);
  const history = useLastLoaded(data);
  const values = history?.points.slice(-MINUTES).map((point) => amountOf(point, unit)) ?? [];
  const peak = Math.max(0, ...values);
  const bars = values.map((value, index) => {
    const x = MINUTES - values.length + index + 0.5;
    return value ? `M${x} ${HEIGHT}v-${Math.max(1, (HEIGHT * value) / peak)}` : "";
  });
  const most = unit === MONEY ? dollars(peak) : `${abbreviate(peak)} ${unitName(unit)}`;
  const caption = peak ? `Up to ${most}/min` : "Not used";
  return (
    <div class="sparkline" ref={ref}>
      <svg viewBox={`0 0 ${MINUTES} ${HEIGHT}`} preserveAspectRatio="none" aria-hidden="true">
        <path d={bars.join("")} />
      </svg>
      <small>{error ? "Not available" : history ? caption : "–"}</small>
    </div>
  );
}
