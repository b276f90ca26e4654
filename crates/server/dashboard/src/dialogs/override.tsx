import { useState } from "preact/hooks";
import { ApiError, get, request, resource } from "../api/http";
import type { Impact, LimitOverride, LimitUsage, Override, Warned } from "../api/types";
import { Confirm, FormDialog, LoadingDialog } from "../components/dialog";
import { count, EXPIRIES, Fields } from "../components/form";
import { showWarnings, Warnings } from "../components/warnings";
import { isBucket, keyOfPool, parseQuotaBucket } from "../ids";
import { inSeconds } from "../state/clock";
import { impactPath, useImpact } from "../state/impact";
import { usePoll, useSettled } from "../state/poll";
import { useStream } from "../state/stream";
import { limitKey, QuotaOverrideDialog } from "./quota-override";

const CONFLICT = new ApiError("The override changed after you opened this. Close and reopen it.");

/** A numeric expiry is in seconds from the time of saving. */
type Draft = Omit<Override, "expires_at"> & { expires_at?: string | number | null };

export function ClearOverride({ id, name = id }: { id: string; name?: string }) {
  return (
    <Confirm
      label="Clear override"
      title={`Clear the override of ${name}?`}
      done="Override cleared"
      onSubmit={() => request("DELETE", resource("overrides", id))}
    >
      The limits of the quota or the jobs apply again immediately, which may release queued jobs.
    </Confirm>
  );
}

interface Props {
  id: string;
  current?: Override | null;
}

/**
 * An ID of a quota gets the quota's dialog, which names each limit. `limit` chooses between its
 * `max` and its first rate, which have the same ID.
 */
export function OverrideDialog({ id, current, limit }: Props & { limit?: LimitOverride }) {
  const bucket = parseQuotaBucket(id);
  // An idle quota has no row in the stream, so only the server can tell it from a capacity key.
  const mayBeQuota = keyOfPool(id) != null;
  const { data, error } = usePoll<Impact>(mayBeQuota ? impactPath(id) : undefined);
  if (mayBeQuota && !data) return <LoadingDialog title="Override" error={error} />;
  const quota = bucket?.quota ?? data?.quota;
  const isEdited = ({ window, rate }: LimitUsage) =>
    window === id && (!limit || limitKey(rate) === limitKey(limit.rate));
  return quota ? (
    <QuotaOverrideDialog name={quota} tenant={bucket?.tenant} edits={isEdited} />
  ) : (
    <PoolOverrideDialog id={id} current={current} />
  );
}

function PoolOverrideDialog({ id, current }: Props) {
  const [draft, setDraft] = useState<Draft>(current ?? {});
  const impact = useImpact(id, useSettled(draft));
  const expiries = [...EXPIRIES];
  if (current?.expires_at) expiries.push([current.expires_at, "Keep the current time"]);
  // Overrides have no revision, so watch for a concurrent change, such as a pause.
  const live = useStream(["pool"], { pool: id, limit: 1 }).pool;
  const changed =
    live && JSON.stringify(live.row?.override ?? null) !== JSON.stringify(current ?? null);
  async function save() {
    if (changed) throw CONFLICT;
    const expiry = draft.expires_at;
    // The form's warnings lag behind the typing. A failed lookup must not prevent the change.
    const latest = await get<Impact>(impactPath(id, draft)).catch(() => undefined);
    const { data } = await request<Warned>("PUT", resource("overrides", id), {
      ...draft,
      expires_at: typeof expiry === "number" ? inSeconds(expiry) : expiry,
    });
    showWarnings("Override set", data, latest?.warnings);
    return latest?.warnings?.length ? `Override set, but ${latest.warnings.join("; ")}` : undefined;
  }
  return (
    <FormDialog
      title={`Override ${id}`}
      submit="Set override"
      done="Override set"
      onSubmit={save}
      error={changed ? CONFLICT : undefined}
      buttons={current && <ClearOverride id={id} />}
    >
      <p class="muted">Applies immediately, also to queued jobs. Running jobs continue.</p>
      <Fields
        value={draft}
        onChange={setDraft}
        specs={{
          count: count("Rate", "Unchanged", "Only for jobs that have a rate"),
          window_s: { label: "Window", kind: "window", placeholder: "Unchanged" },
          amount: !isBucket(id) && count("Max jobs", "Unchanged", "0 allows no starts"),
          expires_at: { label: "Expires", options: expiries },
          note: { label: "Note", placeholder: "Reason or ticket" },
        }}
      />
      <Warnings messages={impact?.warnings} />
    </FormDialog>
  );
}
