import { useState } from "preact/hooks";
import { idempotencyKey, request, resource } from "../api/http";
import type { Condition, LimitUsage, RateLimit, Reason, Scalar, Warned } from "../api/types";
import { DialogButton, FormDialog, LoadingDialog } from "../components/dialog";
import { count, Field, inUnit, type Options } from "../components/form";
import { LimitMeter } from "../components/limit-meter";
import { showWarnings } from "../components/warnings";
import { describeScope, nameRate, quantity, unitName, words } from "../format";
import { REDACTED } from "../ids";
import { isRate, limitsOf, rateName } from "../rates";
import { useLoad } from "../state/poll";
import { useIsAdmin } from "../state/session";
import { loadUsage } from "../state/tenants";

function CreditDialog({ budgets }: { budgets: RateLimit[] }) {
  const [index, setIndex] = useState(0);
  const [amount, setAmount] = useState<Scalar>();
  const [note, setNote] = useState<Scalar>();
  // One key for the dialog, so that submitting again after a lost response credits once.
  const [key] = useState(idempotencyKey);
  const budget = budgets[index]!;
  const { quota, tenant, rate, unit } = budget;
  async function save() {
    const body = { tenant, note, rates: [{ ...rateName(rate), count: amount }] };
    const path = `${resource("quotas", quota)}/credits`;
    const { data } = await request<Warned>("POST", path, body, { "Idempotency-Key": key });
    const done = `Credited ${quantity(Number(amount), unit)}`;
    showWarnings(done, data);
    return done;
  }
  function choose(next: Scalar) {
    setIndex(Number(next));
    setAmount(undefined);
  }
  const options: Options = budgets.map(({ rate, quota }, index) => [
    index,
    `${words(nameRate(rate))} in ${quota}`,
  ]);
  return (
    <FormDialog title={`Credit ${describeScope(quota, tenant)}`} submit="Credit" onSubmit={save}>
      <p class="muted">A credit adds to this budget until it resets. Other budgets still apply.</p>
      {budgets.length > 1 && (
        <Field name="budget" label="Budget" options={options} value={index} onChange={choose} />
      )}
      <LimitMeter limit={budget} />
      <Field
        {...inUnit(unit, count(`${words(unitName(unit))} to add`))}
        name="rates[0].count"
        required
        value={amount}
        onChange={setAmount}
      />
      <Field
        name="note"
        label="Note"
        placeholder="Reason or ticket"
        value={note}
        onChange={setNote}
      />
    </FormDialog>
  );
}

/** The budgets among `limits`, with those that are spent first. */
const budgetsOf = (limits: LimitUsage[]) =>
  limits
    .filter(isRate)
    .filter(({ rate }) => rate.period)
    .sort((a, b) => Math.sign(a.remaining) - Math.sign(b.remaining));

export const spentOf = (condition?: Condition | null) =>
  condition?.reasons?.find(({ code, quota }) => code === "spent" && quota && quota !== REDACTED);

/** A row has only the name of its spent budget, so this loads the rest. */
function SpentDialog({
  quota,
  tenant,
  limit,
}: Pick<Reason, "limit"> & { quota: string; tenant?: string }) {
  const { data, error } = useLoad(`${quota} ${tenant}`, () => loadUsage(quota, tenant));
  const budgets = budgetsOf(limitsOf(data, quota, tenant));
  budgets.sort((a, b) => Number(b.name === limit) - Number(a.name === limit));
  if (budgets.length) return <CreditDialog budgets={budgets} />;
  const removed = data && new Error("The budget has been removed.");
  return (
    <LoadingDialog title={`Credit ${describeScope(quota, tenant)}`} error={error ?? removed} />
  );
}

/** Offers a credit for the budget that a reason names, which may be a parent's or a tenant's. */
export function CreditReason({ reason }: { reason?: Reason }) {
  if (!useIsAdmin() || !reason?.quota) return null;
  return (
    <DialogButton label="Credit">
      <SpentDialog quota={reason.quota} tenant={reason.tenant ?? undefined} limit={reason.limit} />
    </DialogButton>
  );
}

/** Offers a credit for the budgets among `limits`. */
export function CreditButton({ limits }: { limits: LimitUsage[] }) {
  const budgets = budgetsOf(limits);
  if (!useIsAdmin() || !budgets.length) return null;
  return (
    <DialogButton label="Credit">
      <CreditDialog budgets={budgets} />
    </DialogButton>
  );
}
