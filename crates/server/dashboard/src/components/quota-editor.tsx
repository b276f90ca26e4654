import type { ComponentChildren } from "preact";
import type { Plan, Quota, QuotaRate } from "../api/types";
import { NewPlanDialog } from "../dialogs/new-plan";
import { words } from "../format";
import { useIsAdmin } from "../state/session";
import { DialogButton } from "./dialog";
import { count, Field, Fields, integer, ListField, type Specs } from "./form";
import { Card } from "./layout";
import { RateFields, readUnit, showUnit } from "./rate-fields";

const RATES_MAX = 8;
const PARENTS_MAX = 4;
const PLANS_MAX = 16;
const UNITS_MAX = 16;

const tenantSpecs = (placeholder: string): Specs => ({
  max: count("Max jobs", placeholder, "At once"),
  queue: count("Max queued jobs", placeholder),
});

export const NEW_RATE: QuotaRate = { count: 100, per_seconds: 60 };

type Limits = NonNullable<Quota["per_tenant"]>;

function LimitsCard<T extends Limits>({
  title,
  prefix = "",
  specs,
  buttons,
  value,
  onChange,
  children,
}: {
  title: string;
  prefix?: string;
  specs: Specs;
  buttons?: ComponentChildren;
  value: T;
  onChange: (value: T) => void;
  children?: ComponentChildren;
}) {
  const admin = useIsAdmin();
  const { rates = [] } = value;
  const setRates = (rates: QuotaRate[]) => onChange({ ...value, rates });
  const add = (
    <button
      type="button"
      class="small"
      disabled={rates.length >= RATES_MAX}
      onClick={() => setRates([...rates, NEW_RATE])}
    >
      Add rate
    </button>
  );
  return (
    <Card
      title={title}
      aside={
        admin && (
          <>
            {buttons}
            {add}
          </>
        )
      }
    >
      <div class="body">
        <Fields prefix={prefix} specs={specs} value={value} onChange={onChange} />
        {children}
      </div>
      {rates.map((rate, index) => {
        const [name, path] = [`Rate ${index + 1}`, `${prefix}rates[${index}]`];
        return (
          <div key={index} class="limit" role="group" aria-label={name}>
            <h3>{name}</h3>
            <RateFields
              path={path}
              rate={rate}
              onChange={(next) => setRates(rates.with(index, next))}
            />
            {admin && (
              <button
                type="button"
                class="small"
                onClick={() => setRates(rates.toSpliced(index, 1))}
              >
                Remove
              </button>
            )}
          </div>
        );
      })}
    </Card>
  );
}

interface EditorProps {
  quota: Quota;
  onChange: (quota: Quota) => void;
}

/** Edits a list of names. `noun` is what one item is, and `label` names its field. */
function NamesEditor({
  quota,
  onChange,
  field,
  noun,
  label,
  max,
  children,
}: EditorProps & {
  field: "parents" | "units";
  noun: string;
  label: string;
  max: number;
  children: ComponentChildren;
}) {
  const admin = useIsAdmin();
  const names = quota[field] ?? [];
  const setNames = (names: string[]) => onChange({ ...quota, [field]: names });
  const setName = (index: number, text: string) =>
    setNames(names.with(index, field === "units" ? readUnit(text) : text));
  const add = (
    <button
      type="button"
      class="small"
      disabled={names.length >= max}
      onClick={() => setNames([...names, ""])}
    >
      Add {noun}
    </button>
  );
  return (
    <Card title={words(field)} aside={admin && add}>
      <p class="body muted">{children}</p>
      {names.map((name, index) => (
        <div key={index} class="limit" role="group" aria-label={`${words(noun)} ${index + 1}`}>
          <h3>
            {words(noun)} {index + 1}
          </h3>
          <div class="fields">
            <Field
              name={`${field}[${index}]`}
              label={label}
              required
              value={field === "units" ? showUnit(name) : name}
              onChange={(text) => setName(index, String(text ?? ""))}
            />
          </div>
          {admin && (
            <button type="button" class="small" onClick={() => setNames(names.toSpliced(index, 1))}>
              Remove
            </button>
          )}
        </div>
      ))}
    </Card>
  );
}

function PlansEditor({ quota, onChange }: EditorProps) {
  const admin = useIsAdmin();
  const plans = Object.entries(quota.plans ?? {});
  const setPlans = (plans: [string, Plan][]) =>
    onChange({ ...quota, plans: Object.fromEntries(plans) });
  return (
    <>
      {plans.map(([name, plan], index) => (
        <LimitsCard
          key={name}
          title={`Plan ${name}`}
          prefix={`plans.${name}.`}
          value={plan}
          onChange={(next) => setPlans(plans.with(index, [name, next]))}
          specs={{
            ...tenantSpecs("As other tenants"),
            weight: integer("Weight", "1", "Scales a tenant's share; 1 to 1000"),
          }}
          buttons={
            <button type="button" class="small" onClick={() => setPlans(plans.toSpliced(index, 1))}>
              Remove plan
            </button>
          }
        >
          <div class="fields">
            <ListField
              name={`plans.${name}.none`}
              label="Lifted limits"
              placeholder="None"
              hint="Limits of each tenant that do not apply, such as max, tokens/month"
              value={quota.lifted?.[name]}
              onChange={(none) =>
                onChange({ ...quota, lifted: { ...quota.lifted, [name]: none ?? [] } })
              }
            />
          </div>
        </LimitsCard>
      ))}
      {admin && plans.length < PLANS_MAX && (
        <div class="actions">
          <DialogButton label="Add plan">
            <NewPlanDialog
              taken={plans.map(([name]) => name)}
              onAdd={(name) => setPlans([...plans, [name, {}]])}
            />
          </DialogButton>
          <small>A plan gives other limits to the tenants that you assign to it.</small>
        </div>
      )}
    </>
  );
}

/** The fields of a quota other than its name. */
export function QuotaEditor({ quota, onChange }: EditorProps) {
  return (
    <>
      <LimitsCard
        title="Limits"
        value={quota}
        onChange={onChange}
        specs={{
          max: count("Max jobs", "Unlimited", "At once"),
          queue: count("Max queued jobs", "10000", "With 0, nothing waits"),
          reserve_percent: integer("Reserve (%)", "0", "Left unused by work of negative priority"),
          follow_vendor: {
            label: "Follow the vendor",
            kind: "checkbox",
            hint: "Its headers and refusals may lower the rates for a while",
          },
        }}
      />
      <LimitsCard
        title="Limits of each tenant"
        prefix="per_tenant."
        value={quota.per_tenant ?? {}}
        onChange={(per_tenant) => onChange({ ...quota, per_tenant })}
        specs={tenantSpecs("Unlimited")}
      />
      <PlansEditor quota={quota} onChange={onChange} />
      <NamesEditor
        quota={quota}
        onChange={onChange}
        field="parents"
        noun="parent"
        label="Quota"
        max={PARENTS_MAX}
      >
        Every job and take must also pass the limits of each parent.
      </NamesEditor>
      <NamesEditor
        quota={quota}
        onChange={onChange}
        field="units"
        noun="unit"
        label="Unit name"
        max={UNITS_MAX}
      >
        The quota accepts and records these units although no rate limits them. Write $ for money.
      </NamesEditor>
    </>
  );
}
