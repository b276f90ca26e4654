import type { Forecast, Gate } from "../api/types";
import {
  describeOverride,
  describeScope,
  figure,
  number,
  plural,
  quantity,
  words,
} from "../format";
import { quotaOfWindow, REDACTED } from "../ids";
import { MONEY } from "../money";
import { PauseText } from "./pause";
import { conditionOf, Status } from "./status";
import { Badge, Countdown, Link, WindowLink } from "./values";

const workerName = (id: string) => (id === REDACTED ? "a hidden worker" : id);

function gateTitle({ name, tenant }: Gate, kind: string) {
  if (name) return name;
  return tenant ? `${kind} of tenant ${tenant}` : kind;
}

function Jobs({ label, ids }: { label: string; ids?: string[] }) {
  return ids?.length ? (
    <small class="actions">
      {label}
      {ids.slice(0, 2).map((id) => (
        <Link key={id} to="jobs" id={id} />
      ))}
      {ids.length > 2 && "and others"}
    </small>
  ) : null;
}

function RateUsage({
  gate,
  quota,
}: {
  gate: Extract<Gate, { gate: "rate" }>;
  quota?: string | null;
}) {
  const { id, max, window, cost, backoff_until, reserved_by, ahead, override } = gate;
  const { unit, period, tenant } = gate;
  // The server's name for a rate has the unit of the API.
  const owner = quotaOfWindow(id, quota);
  const name =
    unit === MONEY ? `Spending of ${describeScope(owner ?? "a parent", tenant)}` : gate.name;
  const left = unit ? "left" : "tokens left";
  // A backoff or pause gives a rate gate to a job that has no rate.
  const hasRate = max > 0 || window || override?.count === 0;
  return (
    <>
      <b>{name ? <WindowLink id={id} quota={quota} name={name} /> : gateTitle(gate, "Rate")}</b>:{" "}
      {hasRate
        ? `${figure(window?.count ?? 0, unit)} of ${quantity(max, unit)} ${window?.style === "token_bucket" ? left : "used"}`
        : "no limit"}{" "}
      {period && (period === "day" ? "today " : `this ${period} `)}
      {!name && (
        <>
          in <WindowLink id={id} quota={quota} />
        </>
      )}
      {cost != null && <small>This job costs {quantity(cost, unit)}</small>}
      {gate.oversized && <small>The cost does not fit until the limit is raised</small>}
      {backoff_until && (
        <small>
          Backoff ends in <Countdown at={backoff_until} />
        </small>
      )}
      {gate.paced_until && (
        <small>
          Starts are spread evenly. The next is due in <Countdown at={gate.paced_until} />
        </small>
      )}
      {reserved_by && <Jobs label="Reserved by" ids={[reserved_by]} />}
      <Jobs label="Behind" ids={ahead?.filter((job) => job !== reserved_by)} />
    </>
  );
}

function GateUsage({ gate, quota }: { gate: Gate; quota?: string | null }) {
  switch (gate.gate) {
    case "slot":
      return (
        <>
          <b>
            {gate.event ? (
              <>
                Event <Link to="events" id={gate.event} />
              </>
            ) : (
              gateTitle(gate, "Concurrency")
            )}
          </b>
          : {number(gate.running)} running,{" "}
          {gate.amount == null ? "no limit" : `${number(gate.amount)} allowed`}
          {!gate.open && !gate.pause && <Jobs label="Held by" ids={gate.holders} />}
        </>
      );
    case "rate":
      return <RateUsage gate={gate} quota={quota} />;
    case "server": {
      const workers = (gate.servers ?? []).map(({ id, online, enabled, draining, busy, room }) => {
        const name = workerName(id);
        if (!online) return `${name} is offline`;
        if (draining || !enabled) return `${name} is ${draining ? "draining" : "disabled"}`;
        if (busy) return `${name} cannot begin jobs for now`;
        return room == null ? `${name} has room` : `${name} has ${number(room)} free`;
      });
      return (
        <>
          <b>Worker</b>: {workers.join(", ") || "none matches the job's targets"}
          {gate.oversized && <small>The job's weight exceeds the capacity of each worker</small>}
        </>
      );
    }
  }
}

function Outcome({ forecast }: { forecast: Forecast }) {
  const { state, reason, server, position, earliest_at, earliest_is_exact, aborts_at } = forecast;
  if (reason) {
    return (
      <p class="notice bad">
        The job will be aborted
        {aborts_at && (
          <>
            {" "}
            in <Countdown at={aborts_at} />
          </>
        )}
        : {words(reason).toLowerCase()}.
      </p>
    );
  }
  if (state !== "queued" && state !== "delayed") {
    return <p class="notice good">The job starts now{server && ` on ${workerName(server)}`}.</p>;
  }
  const ahead = position ? `waits behind ${plural(position, "job")}` : "is first in the queue";
  const estimate = !earliest_is_exact && forecast.estimated_at;
  const isPaused = forecast.gates.some((gate) => gate.pause);
  const place = forecast.tenant ? `${ahead} of tenant ${forecast.tenant}` : ahead;
  return (
    <p class="notice warn">
      The job {state === "delayed" ? "is delayed" : place}.{" "}
      {earliest_at ? (
        <>
          It starts in <Countdown at={earliest_at} />
          {earliest_is_exact ? "." : " at the earliest."}
        </>
      ) : (
        !estimate &&
        (isPaused ? "It cannot start until the pause ends." : `It waits for ${awaited(forecast)}.`)
      )}
      {estimate && (
        <>
          {" "}
          <b>
            Estimated start: in <Countdown at={estimate} />.
          </b>
        </>
      )}
    </p>
  );
}

/** Explains a wait, or the result of a dry run. */
export function ForecastView({ forecast }: { forecast: Forecast }) {
  return (
    <div class="stack">
      <Outcome forecast={forecast} />
      {forecast.cause && <Status condition={conditionOf(forecast.cause)} scope={{}} />}
      {forecast.turn && (
        <p>
          Another queue of the pool goes first, with <Link to="jobs" id={forecast.turn.job} />
          {forecast.turn.tenant && ` of tenant ${forecast.turn.tenant}`}.
        </p>
      )}
      {forecast.times_out_at && !forecast.reason && (
        <p>
          Its queue timeout ends in <Countdown at={forecast.times_out_at} />.
        </p>
      )}
      {forecast.quota && (
        <p>
          The quota <Link to="quotas" id={forecast.quota} /> sets its limits.
        </p>
      )}
      {forecast.gates.map((gate, index) => (
        <div class="gate" key={index}>
          <Badge tone={gate.open ? "good" : "neutral"}>{gate.open ? "Open" : "Closed"}</Badge>
          <div class="sentence">
            <GateUsage gate={gate} quota={forecast.quota} />
            {gate.pause && (
              <small>
                <PauseText pause={gate.pause} />
              </small>
            )}
            {gate.reserve && (
              <small>
                Its negative priority leaves a reserve of {quantity(gate.reserve, gate.unit)} unused
              </small>
            )}
            {gate.opens_at && (
              <small>
                Opens in <Countdown at={gate.opens_at} />
              </small>
            )}
            {gate.gate !== "server" && gate.override && (
              <small>Override: {describeOverride(gate.override, gate.unit)}</small>
            )}
          </div>
        </div>
      ))}
    </div>
  );
}

function awaited({ gates }: Forecast): string {
  const closed = gates.find((gate) => !gate.open);
  const lacksWorker = gates.some(
    (gate) =>
      gate.gate === "server" && !gate.open && !gate.servers?.some((it) => it.online && it.enabled),
  );
  if (lacksWorker || closed?.gate === "server") return "a worker that can run it";
  if (closed?.gate !== "slot") return "the jobs ahead of it, or for a higher rate";
  return closed.amount === 0 ? "its max to be raised from 0" : "a running job to end";
}
