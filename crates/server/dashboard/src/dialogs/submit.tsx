import { useRef, useState } from "preact/hooks";
import { ApiError, idempotencyKey, request } from "../api/http";
import type { EventDefinition, Forecast, Job, Scalar } from "../api/types";
import { DialogButton, FormDialog } from "../components/dialog";
import { ForecastView } from "../components/forecast";
import {
  Fields,
  type FieldSpec,
  integer,
  inUnit,
  type Options,
  QUEUE_TIMEOUT,
} from "../components/form";
import { INHERIT_RATES } from "../components/limit-editor";
import { figure, unitName } from "../format";
import { usePoll, useSettled } from "../state/poll";
import { href } from "../state/route";
import { session, useCanSubmit, useCanSetLimits } from "../state/session";
import { needsScript } from "../workflow";

interface Draft {
  event: string;
  params?: string;
  cost?: Record<string, Scalar>;
}

/** Inserts params as typed, so that large numbers keep their digits. */
function body({ params, ...fields }: Draft) {
  const text = JSON.stringify(fields);
  if (!params?.trim()) return text;
  try {
    JSON.parse(params);
  } catch (error) {
    throw new ApiError(`Not valid JSON: ${(error as Error).message}`, 400, "params");
  }
  return `${text.slice(0, -1)},"params":${params}}`;
}

/** A cost field for each unit or window of the dry run. A field stays while it has a value. */
function CostFields({
  forecast,
  cost = {},
  onChange,
}: {
  forecast?: Forecast;
  cost: Draft["cost"];
  onChange: (cost: Draft["cost"]) => void;
}) {
  // The forecast is absent while it reloads, and its fields must keep the focus.
  const windows = useRef<string[]>([]);
  if (forecast?.gates.length) {
    windows.current = forecast.gates.flatMap((it) =>
      it.gate === "rate" && it.max ? (it.unit ?? it.id) : [],
    );
  }
  const ids = [...windows.current, ...Object.keys(cost)];
  function change(next: typeof cost) {
    const entries = Object.entries(next).filter(([, units]) => units != null);
    onChange(entries.length ? Object.fromEntries(entries) : undefined);
  }
  return ids.length ? (
    <Fields
      prefix="cost."
      value={cost}
      onChange={change}
      specs={Object.fromEntries(
        ids.map((id) => [id, inUnit(id, integer(`Cost in ${unitName(id)}`, figure(1, id)))]),
      )}
    />
  ) : null;
}

/** A key that lists tenants uses the first by default. */
function tenantSpec(tenants?: string[] | null): FieldSpec | false {
  if (!tenants) return { label: "Tenant", placeholder: "None" };
  const options: Options = tenants.map((name, index) => [index ? name : undefined, name]);
  return options.length > 0 && { label: "Tenant", options };
}

function SubmitDialog({ event }: { event: EventDefinition }) {
  const [draft, setDraft] = useState<Draft>({ event: event.id });
  const settled = useSettled(draft);
  const { tenants, priority_max } = session.use() ?? {};
  const canSetLimits = useCanSetLimits();
  const key = useRef(idempotencyKey());
  const preview = usePoll(JSON.stringify(settled), async () =>
    request<Forecast>("POST", "jobs?dry_run=true", body(settled)),
  );
  async function submit() {
    try {
      const { data } = await request<Job>("POST", "jobs", body(draft), {
        "Idempotency-Key": key.current,
      });
      location.hash = href("jobs", data.id);
    } catch (error) {
      // After any other failure the job may exist, and the same key prevents a duplicate.
      if (error instanceof ApiError && error.retryWith === "new_id") key.current = idempotencyKey();
      throw error;
    }
  }
  return (
    <FormDialog
      title={`Submit a job of ${event.id}`}
      submit="Submit"
      done="Job submitted"
      onSubmit={submit}
      error={settled === draft ? preview.error : undefined}
    >
      <Fields
        value={draft}
        onChange={setDraft}
        specs={{
          priority: integer(
            "Priority",
            "From the event",
            priority_max == null ? undefined : `Up to ${priority_max}`,
          ),
          delay_s: integer("Delay (seconds)", "0"),
          tenant: tenantSpec(tenants),
          quota: { label: "Quota", placeholder: "From the event" },
          queue_timeout_s: { ...QUEUE_TIMEOUT, placeholder: "From the event" },
          inherit_rates: canSetLimits && INHERIT_RATES,
          params: { label: "Parameters (JSON)", kind: "json", placeholder: "From the event" },
        }}
      />
      <CostFields
        forecast={preview.data?.data}
        cost={draft.cost}
        onChange={(cost) => setDraft({ ...draft, cost })}
      />
      <div class="preview stack">
        <h3>Dry run: if you submit now</h3>
        {preview.data && !preview.error ? (
          <ForecastView forecast={preview.data.data} />
        ) : (
          <p class="muted">{preview.error ? "No preview is available." : "Checking…"}</p>
        )}
      </div>
    </FormDialog>
  );
}

export function SubmitButton({ event }: { event: EventDefinition }) {
  return useCanSubmit(event) && event.enabled && !needsScript(event) ? (
    <DialogButton label="Submit job">
      <SubmitDialog event={event} />
    </DialogButton>
  ) : null;
}
