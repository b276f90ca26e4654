import uPlot from "uplot";
import { useLayoutEffect, useRef } from "preact/hooks";
import { dateFormat } from "../calendar";
import { figure } from "../format";
import { dollars, MONEY } from "../money";
import { theme } from "../state/theme";
import type { Tone } from "./values";

const INTEGER_STEPS = [...Array(13).keys()].flatMap((power) =>
  [1, 2, 5].map((n) => n * 10 ** power),
);
const DAY_S = 86400;
const TICK_SPACE_PX = 90;
const DATE = { month: "short", day: "numeric" } as const;
const clock = new Intl.DateTimeFormat("en", { timeStyle: "medium", hourCycle: "h23" });
const minutes = new Intl.DateTimeFormat("en", { timeStyle: "short", hourCycle: "h23" });
const days = dateFormat(undefined, DATE);
const compact = new Intl.NumberFormat("en", { notation: "compact" });

export interface Series {
  label: string;
  values: (number | null)[];
  /** The first series gives the axis its unit. */
  unit?: string;
  tone: Tone | `series-${number}`;
  /** A `stack` lies on top of the series before it. */
  shape: "area" | "bars" | "line" | "limit" | "stack";
}

function tickLabel(seconds: number, step: number) {
  const date = new Date(seconds * 1000);
  if (step === 1) return clock.format(date);
  return (date.getHours() || date.getMinutes() ? minutes : days).format(date);
}

function pointLabel(seconds: number, step: number) {
  const ms = seconds * 1000;
  return step === 1 ? clock.format(ms) : `${days.format(ms)}, ${minutes.format(ms)}`;
}

/** Ticks at the points themselves, because the server's days need not begin at the browser's midnight. */
function daySplits(plot: uPlot, _axis: number, min: number, max: number) {
  const every = Math.ceil((((max - min) / DAY_S) * TICK_SPACE_PX) / plot.width);
  return Array.from(plot.data[0]).filter((_, index) => index % every === 0);
}

function stacked(series: Series[]) {
  let below: Series["values"] = [];
  return series.map(({ shape, values }) =>
    shape === "stack"
      ? (below = values.map((value, index) => (value ?? 0) + (below[index] ?? 0)))
      : values,
  );
}

function options(
  element: HTMLElement,
  series: Series[],
  step: number,
  height: number,
  timeZone?: string | null,
): uPlot.Options {
  const unit = series[0]?.unit;
  const isMoney = unit === MONEY;
  const daily = step === DAY_S;
  const dates = dateFormat(timeZone ?? "UTC", DATE);
  // Takes the date at noon, because a day of whole UTC hours can begin before midnight.
  const dayLabel = (seconds: number) => dates.format((seconds + DAY_S / 2) * 1000);
  const isRaised = (index: number) => index > 0 && series[index]?.shape === "stack";
  const style = getComputedStyle(element);
  const color = (name: string) => style.getPropertyValue(`--${name}`).trim();
  const lineWidth = step > 1 ? 1 : 2;
  const axis = {
    stroke: color("muted"),
    font: `12px ${style.fontFamily}`,
    grid: { stroke: color("line"), width: 1 },
    ticks: { show: false },
  };
  return {
    width: element.clientWidth,
    height,
    padding: [10, 28, 0, 0],
    cursor: { y: false, drag: { x: false } },
    scales: {
      x: { range: (_, min, max) => [Math.min(min, max - Math.max(60, 12 * step)), max] },
      y: { range: (_, _min, max) => [0, max ? Math.max(1, max * 1.1) : isMoney ? 1e6 : 1] },
    },
    bands: series.flatMap((_, index): uPlot.Band[] =>
      isRaised(index) ? [{ series: [index + 1, index] }] : [],
    ),
    axes: [
      {
        ...axis,
        size: 32,
        space: TICK_SPACE_PX,
        ...(daily && { splits: daySplits }),
        values: (_, ticks) => ticks.map((s) => (daily ? dayLabel : tickLabel)(s, step)),
      },
      {
        ...axis,
        incrs: INTEGER_STEPS,
        size: isMoney ? 80 : 50,
        values: (_, ticks) => ticks.map((n) => (isMoney ? dollars(n) : compact.format(n))),
      },
    ],
    series: [
      { label: "Time", value: (_, s) => (s ? (daily ? dayLabel : pointLabel)(s, step) : "") },
      ...series.map(({ label, tone, shape }, index): uPlot.Series => ({
        label,
        stroke: color(tone),
        width: { stack: 0, bars: 1, limit: 2, area: lineWidth, line: lineWidth }[shape],
        fill: {
          area: `${color(tone)}22`,
          bars: color(tone),
          stack: color(tone),
          line: undefined,
          limit: undefined,
        }[shape],
        dash: shape === "limit" ? [6, 5] : undefined,
        points: { show: false },
        paths:
          shape === "bars"
            ? uPlot.paths.bars?.({ size: [0.6, 12] })
            : uPlot.paths.stepped?.({ align: 1 }),
        value: (plot, value, _, point) =>
          value == null
            ? ""
            : figure(value - (isRaised(index) ? plot.data[index]![point!]! : 0), unit),
      })),
    ],
  };
}

export function Chart({
  label,
  times,
  series,
  step = 1,
  height = 230,
  timeZone,
}: {
  label: string;
  times: number[];
  series: Series[];
  /** The seconds between two points. */
  step?: number;
  height?: number;
  /** Where the days of a daily chart begin. */
  timeZone?: string | null;
}) {
  const ref = useRef<HTMLDivElement>(null);
  const plot = useRef<uPlot>(null);
  const data: uPlot.AlignedData = [times, ...stacked(series)];
  useLayoutEffect(() => {
    const element = ref.current!;
    const chart = new uPlot(options(element, series, step, height, timeZone), data, element);
    plot.current = chart;
    let frame = 0;
    const observer = new ResizeObserver(() => {
      // Resizing inside the callback could trigger it again within the same frame.
      frame = requestAnimationFrame(() => chart.setSize({ width: element.clientWidth, height }));
    });
    observer.observe(element);
    return () => {
      observer.disconnect();
      cancelAnimationFrame(frame);
      chart.destroy();
    };
  }, [theme.use(), step, timeZone, series[0]?.unit, series.map(({ label }) => label).join()]);
  useLayoutEffect(() => plot.current?.setData(data), [times]);
  return <div class="chart" ref={ref} role="img" aria-label={label} />;
}
