import { resource, withQuery } from "../api/http";
import { fieldText } from "../api/json";
import type { EventDefinition } from "../api/types";
import { DocumentForm } from "../components/document-form";
import { EventResults } from "../components/event-results";
import { Fields, integer, ListField, QUEUE_TIMEOUT } from "../components/form";
import { Graph } from "../components/graph";
import { Card, PageHeader, Tile } from "../components/layout";
import { INHERIT_RATES, LimitEditor } from "../components/limit-editor";
import { PauseText } from "../components/pause";
import {
  describeNextRun,
  describeNotRun,
  NextRun,
  NotRun,
  ScheduleEditor,
} from "../components/schedule";
import { Ago, JobLink, JobState, Link, Ratio } from "../components/values";
import { LaunchButton } from "../dialogs/launch";
import { PauseButtons } from "../dialogs/pause";
import { useMayHavePauses } from "../dialogs/upgrade";
import { number } from "../format";
import { eventPool } from "../ids";
import { usePoll } from "../state/poll";
import { href } from "../state/route";
import { needsScript } from "../workflow";

const QUOTA = { label: "Quota", placeholder: "None" };

function editor(event: EventDefinition, onChange: (event: EventDefinition) => void, text: string) {
  const params = fieldText(text, "params");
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
                hint: "From the workflow node, category and settings",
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
          <div class="stack">
            {event.run === "cluster" && (
              <p>
                Runs <Link to="events" id={node.event} />{" "}
                {node.after ? `after ${node.after.join(", ")}` : "when the workflow starts"}.
              </p>
            )}
            <Fields
              prefix={`nodes[${index}].`}
              specs={{ quota: QUOTA }}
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

function Summary({ event }: { event: EventDefinition }) {
  const { running, max, last_result: last, last_success: success, schedule_status: runs } = event;
  return (
    <div class="tiles">
      <Tile label="Running" value={<Ratio value={running ?? 0} max={max} />} />
      <Tile label="Last result" value={last && <JobState job={last} />}>
        {last && <Ago at={last.ended_at} />}
      </Tile>
      <Tile label="Last success" value={success && <Ago at={success.ended_at} />}>
        {success && <JobLink id={success.job} />}
      </Tile>
      {runs && (
        <>
          <Tile label="Next run" value={<NextRun status={runs} />}>
            {event.enabled ? describeNextRun(event) : "The event is disabled"}
          </Tile>
          <Tile label="Not run" value={number(runs.missed + runs.skipped + runs.rejected)}>
            {describeNotRun(runs)}
          </Tile>
        </>
      )}
    </div>
  );
}

export function EventView({ id }: { id: string }) {
  const path = resource("events", id);
  const hasStatus = useMayHavePauses();
  const stored = usePoll<EventDefinition>(hasStatus ? `${path}?status=true` : path).data;
  return (
    <>
      <PageHeader
        title={id}
        parent="events"
        subtitle="Max running jobs applies at once, and other edits to future jobs. Queued jobs and open windows keep their limits unless the pool has an override."
      >
        {stored?.quota && (
          <a class="button" href={href("quotas", stored.quota)}>
            Quota
          </a>
        )}
        <a class="button" href={withQuery("#/jobs", { event: id })}>
          All jobs
        </a>
        {stored && hasStatus && <PauseButtons id={eventPool(id)} paused={Boolean(stored.pause)} />}
        {stored && <LaunchButton event={stored} />}
      </PageHeader>
      {stored?.pause && (
        <p class="notice warn">
          <PauseText pause={stored.pause} />
        </p>
      )}
      {stored && needsScript(stored) && (
        <p class="notice info">
          A script runs this workflow: <code>fermata exec --event {id} -- COMMAND</code>
        </p>
      )}
      {stored && hasStatus && <Summary event={stored} />}
      {stored?.run === "cluster" && stored.nodes && (
        <Card title="Order of nodes" aside="A node runs once those before it have succeeded">
          <Graph nodes={stored.nodes.map((node) => ({ ...node, detail: `Event ${node.event}` }))} />
        </Card>
      )}
      {stored?.schedule_status && <NotRun status={stored.schedule_status} />}
      <DocumentForm path={path}>{editor}</DocumentForm>
      {stored && hasStatus && <EventResults path={path} />}
    </>
  );
}
