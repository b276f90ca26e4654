import { useLayoutEffect, useRef } from "preact/hooks";
import uPlot from "uplot";
import { number } from "../format";
import { theme } from "../state/theme";
import type { Tone } from "./values";

const INTEGER_STEPS = [...Array(13).keys()].flatMap((power) =>
  [1, 2, 5].map((n) => n * 10 ** power),
);
const clock = new Intl.DateTimeFormat("en", { timeStyle: "medium", hourCycle: "h23" });
const minutes = new Intl.DateTimeFormat("en", { timeStyle: "short", hourCycle: "h23" });
const days = new Intl.DateTimeFormat("en", { month: "short", day: "numeric" });
const compact = new Intl.NumberFormat("en", { notation: "compact" });

export interface Series {
  label: string;
  values: (number | null)[];
  tone: Tone;
  shape: "area" | "bars" | "line" | "limit";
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

function options(
  element: HTMLElement,
  series: Series[],
  step: number,
  height: number,
): uPlot.Options {
  const style = getComputedStyle(element);
  const color = (name: string) => style.getPropertyValue(`--${name}`).trim();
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
      y: { range: (_, _min, max) => [0, Math.max(1, max * 1.1)] },
    },
    axes: [
      {
        ...axis,
        size: 32,
        space: 90,
        values: (_, ticks) => ticks.map((s) => tickLabel(s, step)),
      },
      { ...axis, incrs: INTEGER_STEPS, values: (_, ticks) => ticks.map((n) => compact.format(n)) },
    ],
    series: [
      { label: "Time", value: (_, s) => (s ? pointLabel(s, step) : "") },
      ...series.map(({ label, tone, shape }): uPlot.Series => ({
        label,
        stroke: color(tone),
        width: shape === "bars" || (step > 1 && shape !== "limit") ? 1 : 2,
        fill: { area: `${color(tone)}22`, bars: color(tone), line: undefined, limit: undefined }[
          shape
        ],
        dash: shape === "limit" ? [6, 5] : undefined,
        points: { show: false },
        paths:
          shape === "bars"
            ? uPlot.paths.bars?.({ size: [0.6, 12] })
            : uPlot.paths.stepped?.({ align: 1 }),
        value: (_, value) => (value == null ? "" : number(value)),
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
}: {
  label: string;
  times: number[];
  series: Series[];
  /** The seconds between two points. */
  step?: number;
  height?: number;
}) {
  const ref = useRef<HTMLDivElement>(null);
  const plot = useRef<uPlot>(null);
  const data: uPlot.AlignedData = [times, ...series.map(({ values }) => values)];
  useLayoutEffect(() => {
    const element = ref.current!;
    const chart = new uPlot(options(element, series, step, height), data, element);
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
  }, [theme.use(), step, series.map(({ label }) => label).join()]);
  useLayoutEffect(() => plot.current?.setData(data), [times]);
  return <div class="chart" ref={ref} role="img" aria-label={label} />;
}
