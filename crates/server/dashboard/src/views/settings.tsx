import type { Limit } from "../api/types";
import { DocumentForm } from "../components/document-form";
import { Fields, integer } from "../components/form";
import { Card } from "../components/layout";
import { LimitEditor } from "../components/limit-editor";

interface Settings {
  universal_limits: { default: Limit[]; workflow: Limit[] };
}

const setting = (label: string, hint: string) => integer(label, "Default", hint);

const GROUPS = {
  Timeouts: {
    start_timeout_s: setting("Start timeout (seconds)", "Time to confirm a start"),
    max_start_attempts: setting("Start attempts", "Timeouts before a job is aborted"),
    server_timeout_s: setting("Server timeout (seconds)", "Silence before a worker is offline"),
    job_timeout_s: setting("Job timeout (seconds)", "Further silence before its jobs are lost"),
    lease_s: setting("Lease (seconds)", "Default for callers"),
    max_clock_step_s: setting("Max clock step (seconds)", "Larger jumps need a majority"),
  },
  "Retention and size": {
    retention_s: setting("Retention (seconds)", "How long finished jobs are kept"),
    finished_max: setting("Max finished jobs", "Older ones are removed"),
    unfinished_max: setting("Max unfinished jobs", "Further launches are rejected"),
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

export function SettingsView() {
  return <DocumentForm path="settings">{editor}</DocumentForm>;
}
