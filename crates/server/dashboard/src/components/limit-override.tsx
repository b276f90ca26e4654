import type { LimitOverride } from "../api/types";
import { figure, per, quantity, ratePer } from "../format";
import { Countdown } from "./values";

/** `45,000 tokens per minute instead of 90,000, set by oncall`. */
export function describeLimitOverride({ rate, value, defined, window_s, author }: LimitOverride) {
  const old = defined == null ? "no limit" : figure(defined, rate?.unit);
  const span = window_s ? per(window_s) : rate ? ratePer(rate) : "at once";
  const oldSpan = rate && window_s ? ` ${ratePer(rate)}` : "";
  const change = `${quantity(value, rate?.unit)} ${span} instead of ${old}${oldSpan}`;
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
