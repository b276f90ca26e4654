// The only place that turns the server's condition into words and colours.
import type { Condition, LimitUsage, Reason } from "../api/types";
import { words } from "../format";
import { failuresHref, type JobScope } from "../state/route";
import { Badge, Countdown, type Tone } from "./values";

const TONES: Record<string, Tone> = { critical: "bad", warning: "warn", ok: "good" };

export const toneOf = (severity = "") => TONES[severity] ?? "neutral";

/** 0 unless the condition deserves attention. */
export const urgency = (condition?: Condition | null) =>
  ["warning", "critical"].indexOf(condition?.severity ?? "") + 1;

/** A meter has the colour of the reason that names its limit. */
export function limitTone({ quota, tenant, name }: LimitUsage, condition?: Condition | null) {
  const reason = condition?.reasons?.find(
    (reason) => reason.limit === name && reason.quota === quota && reason.tenant == tenant,
  );
  return urgency(reason) ? toneOf(reason?.severity) : undefined;
}

function timeLabel({ code }: Reason) {
  if (code === "running_out") return "runs out";
  return code === "spent" || code === "used_up" ? "resets" : "ends";
}

export function ReasonText({ reason, scope }: { reason: Reason; scope: JobScope }) {
  const { code, message, at } = reason;
  return (
    <small class="sentence">
      {code === "failures" ? <a href={failuresHref(scope)}>{message}</a> : message}
      {at && (
        <>
          {" "}
          · {timeLabel(reason)} in <Countdown at={at} />
        </>
      )}
    </small>
  );
}

/** `scope` is whose condition it is. */
export function Status({ condition, scope }: { condition?: Condition | null; scope: JobScope }) {
  if (!condition) return null;
  const { state, severity, reasons = [] } = condition;
  return (
    <div class="status">
      <Badge tone={toneOf(severity)}>{state === "ok" ? "OK" : words(state)}</Badge>
      <div>
        {reasons.map((reason, index) => (
          <ReasonText key={index} reason={reason} scope={scope} />
        ))}
      </div>
    </div>
  );
}
