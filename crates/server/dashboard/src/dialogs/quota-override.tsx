import { useState } from "preact/hooks";
import { ApiError, request, withQuery } from "../api/http";
import type { LimitOverride, LimitUsage, QuotaRate, Scalar, Warned } from "../api/types";
import { Confirm, FormDialog, LoadingDialog } from "../components/dialog";
import { count, EXPIRIES, Field, Fields, inUnit } from "../components/form";
import { OverrideText } from "../components/limit-override";
import { showWarnings } from "../components/warnings";
import { describeScope, figure, nameRate, words } from "../format";
import { rateKey } from "../ids";
import { limitsOf, rateName } from "../rates";
import { inSeconds } from "../state/clock";
import { usePoll } from "../state/poll";
import { overridesPath } from "../state/quota";
import { loadUsage } from "../state/tenants";

interface Scope {
  name: string;
  tenant?: string;
}

export const limitKey = (rate?: QuotaRate | null) => (rate ? rateKey(rate) : "max");

export function ClearOverrides({ name, tenant }: Scope) {
  return (
    <Confirm
      label="Clear overrides"
      title={`Clear the overrides of ${describeScope(name, tenant)}?`}
      done="Overrides cleared"
      onSubmit={() => request("DELETE", withQuery(overridesPath(name), { tenant }))}
    >
      The defined limits apply again at once, which may start queued jobs.
      {!tenant && " Tenants keep their own overrides."}
    </Confirm>
  );
}

/** Clears one limit, and leaves the other overrides of the quota or tenant. */
export function ClearLimit({ name, override }: { name: string; override: LimitOverride }) {
  const { rate, tenant } = override;
  const body = { tenant, max: !rate, rates: rate ? [rateName(rate)] : [] };
  const limit = rate ? nameRate(rate) : "jobs at once";
  return (
    <Confirm
      label="Clear override"
      title={`Clear the override of ${limit} for ${describeScope(name, tenant ?? undefined)}?`}
      done="Override cleared"
      onSubmit={() => request("POST", `${overridesPath(name)}/clear`, body)}
    >
      The defined limit applies again at once, which may start queued jobs. Other overrides stay.
    </Confirm>
  );
}

interface Props extends Scope {
  /** Selects the limit whose override, if it has one, fills the form. */
  edits?: (limit: LimitUsage) => boolean;
}

function OverrideForm({
  title,
  name,
  tenant,
  edits,
  limits,
}: Props & { title: string; limits: LimitUsage[] }) {
  const current = limits.flatMap((limit) => limit.override ?? []);
  // The other overrides stay out of the request, so that they keep their own expiry and note.
  const initial = limits.find((limit) => limit.override && edits?.(limit))?.override;
  const [values, setValues] = useState<Record<string, Scalar>>(
    initial ? { [limitKey(initial.rate)]: initial.value } : {},
  );
  // Editing a timed override must not make it permanent by default.
  const ends = (initial ?? current.find((it) => it.expires_at))?.expires_at;
  const [options, setOptions] = useState<{ expires_at?: number | string; note?: string }>({
    expires_at: ends ?? undefined,
    note: initial?.note ?? undefined,
  });
  const rates = limits.flatMap((limit) => limit.rate ?? []);
  const isEdited = (rate?: QuotaRate) => values[limitKey(rate)] != null;
  const overrideOf = (rate?: QuotaRate) =>
    current.find((it) => limitKey(it.rate) === limitKey(rate));
  const edited = rates.filter(isEdited);
  async function save() {
    if (!edited.length && !isEdited())
      throw new ApiError("Enter a new value for at least one limit.");
    const { data } = await request<Warned>("POST", overridesPath(name), {
      tenant,
      max: values.max,
      rates: edited.map((rate) => ({ ...rateName(rate), count: values[limitKey(rate)] })),
      expires_at:
        typeof options.expires_at === "number" ? inSeconds(options.expires_at) : options.expires_at,
      note: options.note,
    });
    showWarnings("Override set", data);
  }
  function limitField(rate?: QuotaRate) {
    const now =
      overrideOf(rate)?.value ??
      (rate ? rate.count : limits.find(({ kind }) => kind === "max")?.limit);
    const label = rate ? words(nameRate(rate)) : "Jobs at once";
    return (
      <Field
        key={limitKey(rate)}
        {...inUnit(
          rate?.unit,
          count(label, "Unchanged", `Now ${now == null ? "unlimited" : figure(now, rate?.unit)}`),
        )}
        // The server's errors count only the rates that were sent.
        name={rate && isEdited(rate) ? `rates[${edited.indexOf(rate)}].count` : limitKey(rate)}
        value={values[limitKey(rate)]}
        onChange={(value) => setValues({ ...values, [limitKey(rate)]: value })}
      />
    );
  }
  return (
    <FormDialog
      title={title}
      submit="Set override"
      done="Override set"
      onSubmit={save}
      buttons={current.length > 0 && <ClearOverrides name={name} tenant={tenant} />}
    >
      <p class="muted">
        Enter a limit such as 45k, or 0 to block. It applies at once, also to queued jobs. Running
        jobs continue.
      </p>
      {current.map((override) => (
        <p key={limitKey(override.rate)} class="notice info">
          <OverrideText override={override} />{" "}
          {current.length > 1 && <ClearLimit name={name} override={override} />}
        </p>
      ))}
      <div class="fields">
        {!tenant && limitField()}
        {rates.map(limitField)}
      </div>
      <Fields
        value={options}
        onChange={setOptions}
        specs={{
          expires_at: {
            label: "Expires",
            options: ends ? [[ends, "With the current override"], ...EXPIRIES] : EXPIRIES,
          },
          note: { label: "Note", placeholder: "Reason or ticket" },
        }}
      />
    </FormDialog>
  );
}

export function QuotaOverrideDialog(props: Props) {
  const { name, tenant } = props;
  const title = `Override ${describeScope(name, tenant)}`;
  const { data, error } = usePoll(title, () => loadUsage(name, tenant));
  if (!data) return <LoadingDialog title={title} error={error} />;
  return <OverrideForm {...props} title={title} limits={limitsOf(data, name, tenant)} />;
}
