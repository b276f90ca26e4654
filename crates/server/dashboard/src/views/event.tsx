import { resource, withQuery } from "../api/http";
import type { EventDefinition } from "../api/types";
import { EventBacklog } from "../components/event-backlog";
import { queuedHref, ResumeEvent, STATUS_QUERY } from "../components/event-columns";
import { Ended, EventResults, ResultJob } from "../components/event-results";
import { Graph } from "../components/graph";
import { Card, LoadState, PageHeader, Tile } from "../components/layout";
import { describeNextRun, describeNotRun, NextRun, NotRun } from "../components/schedule";
import { Status } from "../components/status";
import { Ago, JobState, Ratio } from "../components/values";
import { Warnings } from "../components/warnings";
import { Pause } from "../dialogs/pause";
import { SubmitButton } from "../dialogs/submit";
import { number } from "../format";
import { eventPool } from "../ids";
import { usePoll } from "../state/poll";
import { editorHref, href } from "../state/route";
import { useIsAdmin } from "../state/session";
import { needsScript } from "../workflow";

function Summary({ event }: { event: EventDefinition }) {
  const { id, running, queued, max, last_result: last, last_success: success } = event;
  const runs = event.schedule_status;
  const notRun = runs && describeNotRun(runs);
  return (
    <div class="tiles compact">
      <Tile label="Last result" value={last && <JobState job={last} />}>
        {last && <Ended result={last} />}
      </Tile>
      <Tile label="Last success" value={success && <Ago at={success.ended_at} />}>
        {success && <ResultJob result={success} />}
      </Tile>
      <Tile label="Next run" value={runs && <NextRun status={runs} />}>
        {!runs ? "No schedule" : event.enabled ? describeNextRun(event) : "The event is disabled"}
        {notRun && ` · ${notRun}`}
      </Tile>
      <Tile
        label="Queued"
        value={<Ratio value={queued ?? 0} href={queued ? queuedHref(id) : undefined} />}
      >
        {number(running)} running{max != null && `, of at most ${number(max)}`}
      </Tile>
    </div>
  );
}

function Actions({ event }: { event: EventDefinition }) {
  const { id, quota } = event;
  return (
    <>
      {quota && (
        <a class="button" href={href("quotas", quota)}>
          Quota
        </a>
      )}
      <a class="button" href={withQuery("#/jobs", { event: id })}>
        All jobs
      </a>
      <a class="button" href={editorHref(id)}>
        {useIsAdmin() ? "Edit" : "Definition"}
      </a>
      <ResumeEvent event={event} />
      <Pause id={eventPool(id)} />
      <SubmitButton event={event} />
    </>
  );
}

function describeOrder(nodes: { always?: boolean }[]) {
  const rule = "A step runs once those before it have succeeded";
  return nodes.some(({ always }) => always)
    ? `${rule}, or with “Always” once they have ended`
    : rule;
}

function Details({ event, path }: { event: EventDefinition; path: string }) {
  const { id, run, nodes, schedule_status, warnings } = event;
  return (
    <>
      <section class="event-status" aria-label="Status">
        <Status condition={event.condition} scope={{ event: id }} />
      </section>
      <Warnings messages={warnings} />
      {needsScript(event) && (
        <p class="notice info">
          A script runs this workflow: <code>fermata exec --event {id} -- COMMAND</code>
        </p>
      )}
      <Summary event={event} />
      <EventBacklog event={id} />
      <EventResults path={path} />
      {schedule_status && <NotRun status={schedule_status} />}
      {run === "cluster" && nodes && (
        <Card title="Order of steps" aside={describeOrder(nodes)}>
          <Graph
            nodes={nodes.map((node) => ({
              ...node,
              detail: `${node.always ? "Always: event" : "Event"} ${node.event}`,
              href: href("events", node.event ?? ""),
            }))}
          />
        </Card>
      )}
    </>
  );
}

export function EventView({ id }: { id: string }) {
  const path = resource("events", id);
  const state = usePoll<EventDefinition>(withQuery(path, STATUS_QUERY));
  const event = state.data;
  return (
    <>
      <PageHeader title={event?.title ?? id} parent="events" subtitle={event?.title && id}>
        {event && <Actions event={event} />}
      </PageHeader>
      <LoadState {...state} />
      {event && <Details event={event} path={path} />}
    </>
  );
}
