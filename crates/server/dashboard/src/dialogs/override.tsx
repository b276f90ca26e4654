import { useState } from "preact/hooks";
import { ApiError, request, resource } from "../api/http";
import type { Override } from "../api/types";
import { Confirm, FormDialog } from "../components/dialog";
import { Fields, integer, type Options, windowOptions } from "../components/form";
import { isBucket } from "../ids";
import { inSeconds } from "../state/clock";
import { useStream } from "../state/stream";

const CONFLICT = new ApiError("The override changed after you opened this. Close and reopen it.");

/** A numeric expiry is in seconds from the time of saving. */
type Draft = Omit<Override, "expires_at"> & { expires_at?: string | number | null };

export function OverrideDialog({ id, current }: { id: string; current?: Override | null }) {
  const [draft, setDraft] = useState<Draft>(current ?? {});
  const path = resource("overrides", id);
  const expiries: Options = [
    [undefined, "When cleared"],
    [900, "In 15 minutes"],
    [3600, "In 1 hour"],
    [14400, "In 4 hours"],
    [86400, "In 1 day"],
  ];
  if (current?.expires_at) expiries.push([current.expires_at, "Keep the current time"]);
  // Overrides have no revision, so watch for a concurrent change, such as a pause.
  const live = useStream(["pool"], { pool: id, limit: 1 }).pool;
  const unit = live?.row?.unit;
  const changed =
    live && JSON.stringify(live.row?.override ?? null) !== JSON.stringify(current ?? null);
  async function save() {
    if (changed) throw CONFLICT;
    const expiry = draft.expires_at;
    return request("PUT", path, {
      ...draft,
      expires_at: typeof expiry === "number" ? inSeconds(expiry) : expiry,
    });
  }
  const clear = (
    <Confirm
      label="Clear override"
      title={`Clear the override of ${id}?`}
      done="Override cleared"
      onSubmit={() => request("DELETE", path)}
    >
      The limits of the quota or the jobs apply again immediately, which may release queued jobs.
    </Confirm>
  );
  return (
    <FormDialog
      title={`Override ${id}`}
      submit="Set override"
      done="Override set"
      onSubmit={save}
      error={changed ? CONFLICT : undefined}
      buttons={current && clear}
    >
      <p class="muted">Applies immediately, also to queued jobs. Running jobs continue.</p>
      <Fields
        value={draft}
        onChange={setDraft}
        specs={{
          count: integer(
            "Rate",
            "Unchanged",
            unit ? `In ${unit}` : "Only for jobs that have a rate",
          ),
          window_s: { label: "Window", options: windowOptions(current?.window_s, "Unchanged") },
          amount: !isBucket(id) && integer("Max jobs", "Unchanged", "0 pauses the pool"),
          expires_at: { label: "Expires", options: expiries },
          note: { label: "Note", placeholder: "Reason or ticket" },
        }}
      />
    </FormDialog>
  );
}
