import { useState } from "preact/hooks";
import { ApiError, request, resource } from "../api/http";
import type { QuotaRate, QuotaReset } from "../api/types";
import { FormDialog, LoadingDialog } from "../components/dialog";
import { Field } from "../components/form";
import { describeScope, nameRate, number, plural, quantity, words } from "../format";
import { rateKey } from "../ids";
import { rateName } from "../rates";
import { useLastLoaded, useLoad } from "../state/poll";

const NOTHING_CHOSEN = "Tick at least one rate to reset.";

/** One choice per unit and length, because that names the shared rate and each tenant's alike. */
function choicesOf({ rates }: QuotaReset) {
  return [...new Set(rates.map(({ rate }) => rateKey(rate)))].map((key) => {
    const covered = rates.filter(({ rate }) => rateKey(rate) === key);
    const amounts = covered.map(({ rate, used }) =>
      used == null ? "each tenant's usage" : quantity(used, rate.unit),
    );
    return { ...covered[0]!, key, amount: amounts.join(" and ") };
  });
}

function describeStarts(preview?: QuotaReset) {
  if (!preview) return "Counting the queued jobs that start…";
  const { queued, may_start } = preview;
  if (!queued) return "No jobs are queued.";
  return may_start == null
    ? `Up to ${plural(queued, "queued job")} may start. The queue is too large to predict how many.`
    : `${number(may_start)} of ${plural(queued, "queued job")} will start at once.`;
}

interface Scope {
  name: string;
  tenant?: string;
}

export function QuotaResetDialog({ name, tenant }: Scope) {
  const title = `Reset ${describeScope(name, tenant)}?`;
  // Until the user chooses, the server does: the rates that are shorter than a day.
  const [chosen, setChosen] = useState<QuotaRate[]>();
  async function send(rates: QuotaRate[] | undefined, dry_run: boolean) {
    const body = { tenant, rates: rates?.map(rateName), dry_run };
    return (await request<QuotaReset>("POST", `${resource("quotas", name)}/reset`, body)).data;
  }
  const query = chosen?.length === 0 ? undefined : `reset ${chosen?.map(rateKey).join()}`;
  // A dry run is too costly to poll.
  const preview = useLoad(query, () => send(chosen, true));
  const listed = useLastLoaded(preview.data);
  if (!listed) return <LoadingDialog title={title} error={preview.error} />;
  const choices = choicesOf(listed);
  const ticked = chosen ?? choices.filter((it) => it.discarded).map((it) => it.rate);
  async function reset() {
    if (!ticked.length) throw new ApiError(NOTHING_CHOSEN);
    const discarded = choicesOf(await send(ticked, false)).filter((it) => it.discarded);
    return `Discarded ${discarded.map((it) => it.amount).join("; ")}`;
  }
  return (
    <FormDialog title={title} submit="Reset" danger onSubmit={reset} error={preview.error}>
      <p class="muted">
        A reset forgets what was used, although the vendor still counts it. Pauses and overrides
        stay.
        {tenant && " The rates that all tenants share keep their usage."}
      </p>
      <div class="choices">
        {choices.map(({ key, rate, amount }) => {
          const others = ticked.filter((it) => rateKey(it) !== key);
          const isTicked = others.length < ticked.length;
          return (
            <Field
              key={key}
              name={key}
              kind="checkbox"
              label={words(nameRate(rate))}
              hint={`${isTicked ? "Discards" : "Keeps"} ${amount}`}
              value={isTicked}
              onChange={(tick) => setChosen(tick ? [...others, rate] : others)}
            />
          );
        })}
      </div>
      <p class="notice warn" role="status">
        {ticked.length ? describeStarts(preview.data) : "Nothing will be reset."}
      </p>
    </FormDialog>
  );
}
