import { request, resource } from "../api/http";
import type { Pool } from "../api/stream-types";
import { FormDialog } from "../components/dialog";
import { plural } from "../format";
import { useLoad } from "../state/poll";
import { listQuotas } from "../state/quota";
import { useStream } from "../state/stream";
import { QuotaResetDialog } from "./quota-reset";

function Consequence({ starts }: { starts?: number }) {
  return (
    <>
      <p class="notice warn">
        {starts == null
          ? "Counting the queued jobs that may start…"
          : `${plural(starts, "queued job")} may start at once.`}
      </p>
      <p>
        More may follow as running jobs end. A reset restores the full allowance now, although the
        service behind the limit still counts what was used.
      </p>
    </>
  );
}

export function ResetDialog({ pool }: { pool: Pool }) {
  const live = useStream(["pool"], { pool: pool.id, limit: 1 }).pool;
  const row = live ? live.row : pool;
  const quota = row?.quota ?? pool.quota;
  if (quota) return <QuotaResetDialog name={quota} />;
  return (
    <FormDialog
      title={`Reset ${pool.id}?`}
      submit="Reset pool"
      done="Pool reset"
      danger
      onSubmit={() => request("DELETE", resource("windows", pool.id))}
    >
      <Consequence starts={row?.starts_after_reset ?? 0} />
      {row?.backoff_until && <p>A reset does not end the backoff.</p>}
    </FormDialog>
  );
}

const hasQuotas = async () => (await listQuotas(1)).items.length > 0;

const resetAll = () => request("DELETE", "windows");

export function ResetAllDialog() {
  const { pools } = useStream(["pools"], { limit: 1 });
  const keepsBudgets = useLoad("quotas", hasQuotas).data;
  return (
    <FormDialog
      title="Reset all rate windows?"
      submit="Reset all windows"
      done="All windows reset"
      danger
      onSubmit={resetAll}
    >
      <Consequence starts={pools?.starts_after_reset} />
      {pools?.truncated && <p>There are too many pools to count, so more jobs may start.</p>}
      {keepsBudgets && (
        <p>
          Quotas keep their budgets: only their rates shorter than a day are reset, for all tenants.
          Jobs that wait for a budget keep waiting, even if they are counted above.
        </p>
      )}
    </FormDialog>
  );
}
