// The only place that turns the server's condition into words and colours.
import type { Condition, LimitUsage, Reason } from "../api/types";
import { words } from "../format";
import { REDACTED } from "../ids";
import { failuresHref, href, type JobScope, tenantHref } from "../state/route";
import { isAddressable } from "../state/tenants";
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

export const conditionOf = (reason: Reason): Condition => ({ ...reason, reasons: [reason] });

function timeLabel({ code }: Reason) {
  if (code === "running_out") return "runs out";
  return code === "spent" || code === "used_up" ? "resets" : "ends";
}

/** Links to whose limit it is, unless the reader is already there. */
function Owner({ reason, scope }: { reason: Reason; scope: JobScope }) {
  const { quota = scope.quota, tenant } = reason;
  if (!quota || quota === REDACTED) return null;
  const isHere = quota === scope.quota;
  if (tenant && isAddressable(tenant)) {
    if (isHere && tenant === scope.tenant) return null;
    return (
      <>
        {" "}
        · <a href={tenantHref(quota, tenant)}>Open {isHere ? tenant : `${tenant} in ${quota}`}</a>
      </>
    );
  }
  return isHere ? null : (
    <>
      {" "}
      · <a href={href("quotas", quota)}>Open {quota}</a>
    </>
  );
}

function ReasonText({ reason, scope }: { reason: Reason; scope: JobScope }) {
  const { code, message, at, job } = reason;
  const failedJob = code === "last_failed" && job ? href("jobs", job) : undefined;
  const link = code === "failures" ? failuresHref(scope) : failedJob;
  // The message may begin with an ID, which must keep its case.
  const beginsWithId = /^\S*:/.test(message);
  return (
    <small class={beginsWithId ? undefined : "sentence"}>
      {link ? <a href={link}>{message}</a> : message}
      {at && (
        <>
          {" "}
          · {timeLabel(reason)} in <Countdown at={at} />
        </>
      )}
      {code !== "no_server" && <Owner reason={reason} scope={scope} />}
    </small>
  );
}

/** The labels that the CLI shows too. A reason is never good news, so its badge is not green. */
function Badges({ state, severity, reasons = [] }: Condition) {
  const labelled = reasons.filter(({ label }) => label);
  // A row may leave out the reason that gave the state.
  const hasState = labelled.some((reason) => reason.state === state);
  return (
    <div class="badges">
      {!hasState && <Badge tone={toneOf(severity)}>{state === "ok" ? "OK" : words(state)}</Badge>}
      {labelled.map((reason) => (
        <Badge key={reason.label} tone={urgency(reason) ? toneOf(reason.severity) : "neutral"}>
          {words(reason.label ?? "")}
        </Badge>
      ))}
    </div>
  );
}

/** `scope` is whose condition it is. */
export function Status({
  condition,
  scope,
  note,
}: {
  condition?: Condition | null;
  scope: JobScope;
  note?: string;
}) {
  if (!condition) return null;
  const { reasons = [] } = condition;
  return (
    <div class="status">
      <Badges {...condition} />
      <div>
        {note && <small>{note}</small>}
        {reasons.map((reason, index) => (
          <ReasonText key={index} reason={reason} scope={scope} />
        ))}
      </div>
    </div>
  );
}
