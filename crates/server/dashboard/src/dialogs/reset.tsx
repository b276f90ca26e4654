import { request, resource } from "../api/http";
import type { Pool } from "../api/stream-types";
import { FormDialog } from "../components/dialog";
import { plural } from "../format";
import { isBucket } from "../ids";
import { useStream } from "../state/stream";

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
  return (
    <FormDialog
      title={`Reset ${pool.id}?`}
      submit="Reset pool"
      done="Pool reset"
      danger
      onSubmit={() => request("DELETE", resource("windows", pool.id))}
    >
      <Consequence starts={row?.starts_after_reset ?? 0} />
      {pool.quota && !isBucket(pool.id) && (
        <p>This resets every rate of the quota {pool.quota}, and those of its tenants.</p>
      )}
      {row?.backoff_until && <p>A reset does not end the backoff.</p>}
    </FormDialog>
  );
}

export function ResetAllDialog() {
  const { pools } = useStream(["pools"], { limit: 1 });
  return (
    <FormDialog
      title="Reset all rate windows?"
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
