import { resource } from "../api/http";
import { fieldText } from "../api/json";
import type { EventDefinition } from "../api/types";
import { CategoryLimits } from "../components/category-limits";
import { DocumentForm } from "../components/document-form";
import { Fields, type FieldSpec, integer, ListField, QUEUE_TIMEOUT } from "../components/form";
import { Card, PageHeader } from "../components/layout";
import { INHERIT_RATES, LimitEditor } from "../components/limit-editor";
import { ScheduleEditor } from "../components/schedule";
import { Link } from "../components/values";
import { href } from "../state/route";
import { useIsAdmin } from "../state/session";

const QUOTA = { label: "Quota", placeholder: "None" };
const ALWAYS: FieldSpec = {
  label: "If an earlier step fails",
  options: [
    [undefined, "Skip this step"],
    [true, "Always run this step"],
  ],
};

function editor(event: EventDefinition, onChange: (event: EventDefinition) => void, text: string) {
  const params = fieldText(text, "params");
  const { category } = JSON.parse(text) as EventDefinition;
  return (
    <>
      <Card title="Definition" aside={`Revision ${event.revision}`}>
        <div class="body stack">
          <Fields
            value={event}
            onChange={onChange}
            specs={{
              title: { label: "Title" },
              category: { label: "Category", placeholder: "None" },
              priority: integer("Priority", "0"),
              quota: QUOTA,
              max: integer("Max running jobs", "Unlimited", "On top of the quota and all limits"),
              queue_timeout_s: QUEUE_TIMEOUT,
              enabled: {
                label: "New jobs",
                options: [
                  [true, "Enabled"],
                  [false, "Disabled"],
                ],
              },
              inherit_rates: {
                ...INHERIT_RATES,
                hint: "From the workflow step, category and settings",
              },
            }}
          />
          <ListField
            name="targets"
            label="Targets"
            placeholder="Any worker"
            hint="Workers and groups that may run its jobs, separated by commas"
            value={event.targets}
            onChange={(targets) => onChange({ ...event, targets })}
          />
        </div>
      </Card>
      <ScheduleEditor event={event} onChange={onChange} />
      <LimitEditor
        title="Limits"
        path="limits"
        limits={event.limits}
        onChange={(limits) => onChange({ ...event, limits })}
      />
      {category && <CategoryLimits category={category} draft={event} />}
      {event.nodes?.map((node, index, nodes) => (
        <LimitEditor
          key={node.id}
          title={`Step ${node.id}${node.title ? `: ${node.title}` : ""}`}
          path={`nodes[${index}].limits`}
          limits={node.limits}
          onChange={(limits) =>
            onChange({ ...event, nodes: nodes.with(index, { ...node, limits }) })
          }
        >
          <div class="stack">
            {event.run === "cluster" && (
              <p>
                Runs <Link to="events" id={node.event} />{" "}
                {node.after ? `after ${node.after.join(", ")}` : "when the workflow starts"}.
              </p>
            )}
            <Fields
              prefix={`nodes[${index}].`}
              specs={{
                quota: QUOTA,
                ...((node.after || node.always) && event.run === "cluster" && { always: ALWAYS }),
              }}
              value={node}
              onChange={(next) => onChange({ ...event, nodes: nodes.with(index, next) })}
            />
          </div>
        </LimitEditor>
      ))}
      {params && (
        <Card title="Default parameters">
          <pre tabIndex={0}>{params}</pre>
        </Card>
      )}
    </>
  );
}

export function EventEditorView({ id }: { id: string }) {
  return (
    <>
      <PageHeader
        title={`${useIsAdmin() ? "Edit" : "Definition of"} ${id}`}
        parent="events"
        subtitle="Max running jobs applies at once, and other edits to future jobs. Queued jobs and open windows keep their limits unless the pool has an override."
      >
        <a class="button" href={href("events", id)}>
          Status and results
        </a>
      </PageHeader>
      <DocumentForm path={resource("events", id)}>{editor}</DocumentForm>
    </>
  );
}
