import { useState } from "preact/hooks";
import { request, resource } from "../api/http";
import type { Job } from "../api/types";
import { FormDialog } from "../components/dialog";
import { Fields, integer } from "../components/form";

export function PromoteDialog({ job }: { job: Job }) {
  const [draft, setDraft] = useState({});
  return (
    <FormDialog
      title={`Promote ${job.id}`}
      submit="Promote"
      done="Job promoted"
      onSubmit={() => request("POST", `${resource("jobs", job.id)}/promote`, draft)}
    >
      <p class="muted">
        The job moves to the front of its queue, and its delay ends. All limits still apply, and
        tenants still take turns.
      </p>
      <Fields
        value={draft}
        onChange={setDraft}
        specs={{ priority: integer("Priority", "Same as the first job", `Now ${job.priority}`) }}
      />
    </FormDialog>
  );
}
