import type { LimitOverride } from "../api/types";
import { nameRate, number, per, quantity, ratePer } from "../format";
import { Countdown } from "./values";

/** `45,000 tokens per minute instead of 90,000, set by oncall`. */
export function describeLimitOverride({ rate, value, defined, window_s, author }: LimitOverride) {
  const old = defined == null ? "no limit" : number(defined);
  const change =
    rate && window_s
      ? `${quantity(value, rate.unit)} ${per(window_s)} instead of ${old} ${ratePer(rate)}`
      : `${number(value)} ${rate ? nameRate(rate) : "at once"} instead of ${old}`;
  return author ? `${change}, set by ${author}` : change;
}

export function OverrideText({ override }: { override: LimitOverride }) {
  return (
    <>
      {describeLimitOverride(override)}
      {override.expires_at && (
        <>
          , ends in <Countdown at={override.expires_at} />
        </>
      )}
      {override.note && ` · ${override.note}`}
    </>
  );
}
