import type { Condition, LimitUsage } from "../api/types";
import { figure, quantity, ratePer, unitName } from "../format";
import { OverrideText } from "./limit-override";
import { limitTone } from "./status";
import { Bar, Countdown, Ratio, UnitNote } from "./values";

function VendorNote({ rate, override, vendor, unit }: LimitUsage) {
  // A token bucket's `limit` is its burst, and the vendor's count is per window.
  const inEffect = override?.value ?? rate?.count ?? 0;
  if (!vendor || vendor.count >= inEffect) return null;
  const { limit, count, until } = vendor;
  const yours = `your limit is ${quantity(inEffect, unit)}`;
  const slowed = `Slowed to ${figure(count, unit)}`;
  let text;
  if (limit == null) text = `${slowed} after refusals by the vendor; ${yours}.`;
  else if (limit >= inEffect) text = `${slowed} because the vendor has little left; ${yours}.`;
  else
    text = `The vendor allows ${figure(limit, unit)}; ${yours}.${count < limit ? ` ${slowed}.` : ""}`;
  return (
    <small>
      {text} Expires in <Countdown at={until} />.
    </small>
  );
}

function span({ kind, rate }: LimitUsage) {
  if (!rate) return kind === "max" ? "at once" : "queued";
  return rate.burst != null && rate.burst !== rate.count ? "in a burst" : ratePer(rate);
}

/** `bare` leaves out the window, for a column whose title has it. `brief` shortens an override. */
export function LimitMeter(props: {
  limit: LimitUsage;
  condition?: Condition | null;
  bare?: boolean;
  brief?: boolean;
}) {
  const { limit, condition, bare, brief } = props;
  const { used, unit, credit, override } = limit;
  return (
    <div class="usage">
      <Ratio value={used} max={limit.limit} unit={unit} />
      {!bare && <span class="muted"> {span(limit)}</span>}
      <Bar
        label={`${unitName(unit)} ${span(limit)}`}
        value={used}
        max={limit.limit}
        tone={limitTone(limit, condition)}
      />
      {!bare && <UnitNote unit={unit} />}
      {credit ? <small>Includes a credit of {quantity(credit, unit)}</small> : null}
      {override && brief && <small>Overridden from {figure(override.defined ?? 0, unit)}</small>}
      {override && !brief && (
        <small>
          Override: <OverrideText override={override} />
        </small>
      )}
      <VendorNote {...limit} />
    </div>
  );
}
