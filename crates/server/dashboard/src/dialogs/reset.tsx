import { request, resource } from "../api/http";
import type { Pool } from "../api/stream-types";
import type { Page, Quota } from "../api/types";
import { closeDialog, Dialog, FormDialog, LoadingDialog } from "../components/dialog";
import { plural } from "../format";
import { usePoll } from "../state/poll";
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
  // Resetting a quota's pool would also discard its calendar periods.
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

export function ResetAllDialog() {
  const { pools } = useStream(["pools"], { limit: 1 });
  const quotas = usePoll<Page<Quota>>("quotas?limit=1");
  const title = "Reset all rate windows?";
  // A cluster whose format has no quotas yet refuses to list them.
  if (!quotas.data && quotas.error?.status !== 409)
    return <LoadingDialog title={title} error={quotas.error} />;
  if (quotas.data?.items.length) {
    return (
      <Dialog title="Reset one at a time">
        <div class="stack">
          <p>
            Resetting all windows would also discard every quota's days, weeks and months. Reset a{" "}
            <a href="#/quotas">quota</a> or a <a href="#/pools">pool</a> on its own page. To discard
            everything, run <code>fermata pool reset --all</code>.
          </p>
          <div class="actions end">
            <button onClick={closeDialog}>Close</button>
          </div>
        </div>
      </Dialog>
    );
  }
  return (
    <FormDialog
      title={title}
      submit="Reset all windows"
      done="All windows reset"
      danger
      onSubmit={() => request("DELETE", "windows")}
    >
      <Consequence starts={pools?.starts_after_reset} />
      {pools?.truncated && <p>There are too many pools to count, so more jobs may start.</p>}
    </FormDialog>
  );
}
