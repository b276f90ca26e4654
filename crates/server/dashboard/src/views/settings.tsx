import { useState } from "preact/hooks";
import { get, request } from "../api/http";
import type { Memory, Retention, Settings } from "../api/types";
import { DialogButton, FormDialog } from "../components/dialog";
import { DocumentForm } from "../components/document-form";
import { Fields, integer } from "../components/form";
import { Card } from "../components/layout";
import { LimitEditor } from "../components/limit-editor";
import { Usage } from "../components/values";
import { duration } from "../format";
import { usePoll } from "../state/poll";
import { useIsAdmin } from "../state/session";

const setting = (label: string, hint: string) => integer(label, "Default", hint);

const GROUPS = {
  Timeouts: {
    start_timeout_s: setting("Start timeout (seconds)", "Time to confirm a start"),
    max_start_attempts: setting("Start attempts", "Timeouts before a job is aborted"),
    server_timeout_s: setting("Worker timeout (seconds)", "Silence before a worker is offline"),
    job_timeout_s: setting("Job timeout (seconds)", "Further silence before its jobs are lost"),
    lease_s: setting("Lease (seconds)", "Default for callers"),
    max_clock_step_s: setting("Max clock step (seconds)", "Larger jumps need a majority"),
  },
  "Retention and size": {
    retention_s: setting(
      "Retention (seconds)",
      "How long finished jobs and their IDs are kept. From 3600, the newest jobs of workers stay for a day",
    ),
    finished_max: setting("Max finished jobs", "Older ones are removed"),
    unfinished_max: setting("Max unfinished jobs", "Further jobs are rejected"),
    params_bytes_max: setting("Max parameters (bytes)", "For each job"),
  },
};

function editor(settings: Settings, onChange: (settings: Settings) => void) {
  const universal = settings.universal_limits;
  return (
    <>
      <div class="columns">
        {Object.entries(GROUPS).map(([title, specs]) => (
          <Card key={title} title={title}>
            <div class="body">
              <Fields specs={specs} value={settings} onChange={onChange} />
            </div>
          </Card>
        ))}
      </div>
      {(["default", "workflow"] as const).map((kind) => (
        <LimitEditor
          key={kind}
          title={`Universal limits for ${kind === "default" ? "events" : "workflows"}`}
          path={`universal_limits.${kind}`}
          limits={universal[kind]}
          onChange={(limits) =>
            onChange({ ...settings, universal_limits: { ...universal, [kind]: limits } })
          }
        />
      ))}
    </>
  );
}

function BudgetDialog({ bytes }: { bytes: number }) {
  const [draft, setDraft] = useState({ budget_bytes: bytes });
  return (
    <FormDialog
      title="Memory budget"
      submit="Set budget"
      done="Budget set"
      onSubmit={() => request("PUT", "settings/memory", draft)}
    >
      <p>
        Above the budget, the oldest finished jobs are removed. New jobs are rejected once
        unfinished jobs fill it.
      </p>
      <Fields
        value={draft}
        onChange={setDraft}
        specs={{ budget_bytes: integer("Budget (bytes)") }}
      />
    </FormDialog>
  );
}

function Memory() {
  const admin = useIsAdmin();
  const { data } = usePoll<Memory>("settings/memory");
  if (!data) return null;
  const mebibytes = (bytes: number) => Math.ceil(bytes / 2 ** 20);
  return (
    <Card
      title="Job memory (MiB)"
      aside={
        admin && (
          <DialogButton label="Change budget">
            <BudgetDialog bytes={data.budget_bytes} />
          </DialogButton>
        )
      }
    >
      <div class="body">
        <Usage
          label="Job memory"
          value={mebibytes(data.used_bytes)}
          max={mebibytes(data.budget_bytes)}
        />
      </div>
    </Card>
  );
}

function RetentionDialog({ current }: { current: Retention }) {
  const [draft, setDraft] = useState(current);
  return (
    <FormDialog
      title="Retention of failed jobs"
      submit="Set retention"
      done="Retention set"
      onSubmit={() => request("PUT", "settings/retention", draft)}
    >
      <Fields
        value={draft}
        onChange={setDraft}
        specs={{
          failed_retention_s: {
            ...integer("Failed retention (seconds)"),
            hint: "604800 is 7 days",
            required: true,
          },
        }}
      />
    </FormDialog>
  );
}

function FailedRetention() {
  const admin = useIsAdmin();
  const { data } = usePoll<Retention>("settings/retention", get, 15_000);
  if (!data) return null;
  return (
    <Card
      title="Failed jobs"
      aside={
        admin && (
          <DialogButton label="Change retention">
            <RetentionDialog current={data} />
          </DialogButton>
        )
      }
    >
      <p class="body">
        Failed and aborted jobs, and the last 20 results of each event, are kept for{" "}
        <b>{duration(data.failed_retention_s)}</b>. When space runs out, other jobs are removed
        first.
      </p>
    </Card>
  );
}

export function SettingsView() {
  return (
    <>
      <DocumentForm path="settings">{editor}</DocumentForm>
      <div class="columns">
        <FailedRetention />
        <Memory />
      </div>
    </>
  );
}
