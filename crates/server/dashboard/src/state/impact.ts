import { get, resource, withQuery } from "../api/http";
import type { Impact, Override } from "../api/types";
import { usePoll } from "./poll";
import { useReadsAll } from "./session";

type Sizes = Pick<Override, "count" | "window_s" | "amount">;

export function impactPath(id: string, sizes?: Sizes | null) {
  // A form can hold text. Zero is a valid size, which `withQuery` keeps only as a string.
  const size = (value: unknown) => (typeof value === "number" && value >= 0 ? `${value}` : "");
  return withQuery(`${resource("pools", id)}/impact`, {
    count: size(sizes?.count),
    window_s: size(sizes?.window_s),
    amount: size(sizes?.amount),
  });
}

/** What uses a pool or bucket, and the server's warnings about an override of these sizes. */
export function useImpact(id: string, sizes?: Sizes | null) {
  const path = useReadsAll() ? impactPath(id, sizes) : undefined;
  return usePoll<Impact>(path, get, 15_000).data;
}
