// Turns a usage history into chart data. The last point is repeated at its end, or its step would
// have no width.
import { useMemo } from "preact/hooks";
import type { UsageHistory } from "../api/types";
import type { Series } from "./chart";

type Point = UsageHistory["points"][0];

export const peakOf = (point: Point, rate: string) =>
  point.peaks.find((peak) => peak.rate === rate);

/** The times of steps of `size` points each. */
export function useTimes(history?: UsageHistory, size = 1) {
  return useMemo(() => {
    if (!history?.points.length) return [];
    const starts = history.points
      .filter((_, index) => index % size === 0)
      .map(({ at }) => Date.parse(at) / 1000);
    return [...starts, starts.at(-1)! + size * history.step_s];
  }, [history?.points, size]);
}

export const seriesOf =
  <T>(points: T[], unit?: string) =>
  (
    label: string,
    tone: Series["tone"],
    shape: Series["shape"],
    value: (point: T) => number | null,
  ): Series => ({ label, unit, tone, shape, values: [...points, ...points.slice(-1)].map(value) });

/** A rate's peaks and its limit. */
export function peakSeries(points: Point[], rate: string) {
  const first = points.map((point) => peakOf(point, rate)).find(Boolean);
  const series = seriesOf(points, first?.unit);
  // A quiet step has no peak, but the limit still applied.
  let limit = first?.limit ?? null;
  return [
    series("Used", "info", "area", (point) => peakOf(point, rate)?.used ?? 0),
    series("Limit", "neutral", "limit", (point) => (limit = peakOf(point, rate)?.limit ?? limit)),
  ];
}
