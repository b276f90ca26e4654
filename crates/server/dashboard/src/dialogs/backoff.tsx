import { useState } from "preact/hooks";
import { request, resource } from "../api/http";
import { Confirm, DialogButton, FormDialog } from "../components/dialog";
import { Fields, integer } from "../components/form";
import { duration } from "../format";
import { session, useCanBackOff, useIsAdmin } from "../state/session";

export const BACKOFF_S_MAX = 32 * 86400;

const backoffPath = (id: string) => `${resource("windows", id)}/backoff`;

function BackoffDialog({ id, name }: { id: string; name: string }) {
  const max = session.use()?.backoff_max_s ?? BACKOFF_S_MAX;
  const [draft, setDraft] = useState({ for_s: Math.min(60, max) });
  return (
    <FormDialog
      title={`Back off ${name}`}
      submit="Set backoff"
      done="Backoff set"
      onSubmit={() => request("POST", backoffPath(id), draft)}
    >
      <p class="muted">
        No job starts until the backoff ends. New jobs wait, unless a job limit has no queue.
        Running jobs continue. A longer backoff stays in effect, and so does an override.
      </p>
      <Fields
        value={draft}
        onChange={setDraft}
        specs={{
          for_s: {
            ...integer("Duration (seconds)"),
            hint: `Up to ${max} (${duration(max)})`,
            required: true,
          },
        }}
      />
    </FormDialog>
  );
}

export function ClearBackoff({ id, name = id }: { id: string; name?: string }) {
  return (
    <Confirm
      label="Clear backoff"
      title={`Clear the backoff of ${name}?`}
      done="Backoff cleared"
      onSubmit={() => request("DELETE", backoffPath(id))}
    >
      Queued jobs may start immediately, although the service behind the limit may still reject
      them.
    </Confirm>
  );
}

export function BackoffButtons({ id, name, until }: { id: string; name: string; until?: string }) {
  const admin = useIsAdmin();
  const canBackOff = useCanBackOff(id);
  return (
    <>
      {canBackOff && (
        <DialogButton label="Back off">
          <BackoffDialog id={id} name={name} />
        </DialogButton>
      )}
      {admin && until && <ClearBackoff id={id} name={name} />}
    </>
  );
}
