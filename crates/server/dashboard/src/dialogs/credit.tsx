import { useState } from "preact/hooks";
import { idempotencyKey, request, resource } from "../api/http";
import type { LimitUsage, RateLimit, Scalar, Warned } from "../api/types";
import { DialogButton, FormDialog } from "../components/dialog";
import { count, Field, inUnit, type Options } from "../components/form";
import { LimitMeter } from "../components/limit-meter";
import { showWarnings } from "../components/warnings";
import { describeScope, nameRate, quantity, unitName, words } from "../format";
import { isRate, rateName } from "../rates";
import { useIsAdmin } from "../state/session";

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

/** Offers a credit for the budgets among `limits`, with those that are spent first. */
export function CreditButton({ limits }: { limits: LimitUsage[] }) {
  const budgets = limits
    .filter(isRate)
    .filter(({ rate }) => rate.period)
    .sort((a, b) => Math.sign(a.remaining) - Math.sign(b.remaining));
  if (!useIsAdmin() || !budgets.length) return null;
  return (
    <DialogButton label="Credit">
      <CreditDialog budgets={budgets} />
    </DialogButton>
  );
}
