import { resource, withQuery } from "../api/http";
import { fieldText } from "../api/json";
import type { EventDefinition } from "../api/types";
import { DocumentForm } from "../components/document-form";
import { Fields, integer, QUEUE_TIMEOUT } from "../components/form";
import { Card, PageHeader } from "../components/layout";
import { INHERIT_RATES, LimitEditor } from "../components/limit-editor";
import { LaunchButton } from "../dialogs/launch";
import { usePoll } from "../state/poll";
import { href } from "../state/route";

const QUOTA = { label: "Quota", placeholder: "None" };

function editor(event: EventDefinition, onChange: (event: EventDefinition) => void, text: string) {
  const params = fieldText(text, "params");
  return (
    <>
      <Card title="Definition" aside={`Revision ${event.revision}`}>
        <div class="body">
          <Fields
            value={event}
            onChange={onChange}
            specs={{
              title: { label: "Title" },
              category: { label: "Category", placeholder: "None" },
              priority: integer("Priority", "0"),
              quota: QUOTA,
              queue_timeout_s: QUEUE_TIMEOUT,
              enabled: {
                label: "Launches",
                options: [
                  [true, "Enabled"],
                  [false, "Disabled"],
                ],
              },
              inherit_rates: {
                ...INHERIT_RATES,
                hint: "From the workflow node, category and settings",
              },
            }}
          />
        </div>
      </Card>
      <LimitEditor
        title="Limits"
        path="limits"
        limits={event.limits}
        onChange={(limits) => onChange({ ...event, limits })}
      />
      {event.nodes?.map((node, index, nodes) => (
        <LimitEditor
          key={node.id}
          title={`Node ${node.id}${node.title ? `: ${node.title}` : ""}`}
          path={`nodes[${index}].limits`}
          limits={node.limits}
          onChange={(limits) =>
            onChange({ ...event, nodes: nodes.with(index, { ...node, limits }) })
          }
        >
          <Fields
            prefix={`nodes[${index}].`}
            specs={{ quota: QUOTA }}
            value={node}
            onChange={(next) => onChange({ ...event, nodes: nodes.with(index, next) })}
          />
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

export function EventView({ id }: { id: string }) {
  const path = resource("events", id);
  const stored = usePoll<EventDefinition>(path).data;
  return (
    <>
      <PageHeader
        title={id}
        parent="events"
        subtitle="Edits apply to future jobs. Queued jobs and open windows keep their limits unless the pool has an override."
      >
        {stored?.quota && (
          <a class="button" href={href("quotas", stored.quota)}>
            Quota
          </a>
        )}
        <a class="button" href={withQuery("#/jobs", { event: id })}>
          All jobs
        </a>
        {stored && <LaunchButton event={stored} />}
      </PageHeader>
      <DocumentForm path={path}>{editor}</DocumentForm>
    </>
  );
}
