import { useState } from "preact/hooks";
import { ApiError, request, resource, toApiError } from "../api/http";
import type { EventDefinition, Limit } from "../api/types";
import { DialogButton, FormDialog } from "../components/dialog";
import { LastResult } from "../components/event-results";
import { Fields } from "../components/form";
import { Empty, PageHeader } from "../components/layout";
import { PauseText } from "../components/pause";
import { describeNextRun, describeNotRun, NextRun } from "../components/schedule";
import { byId, type Column, PagedTable } from "../components/table";
import { Ago, Badge, Link, Ratio } from "../components/values";
import { LaunchButton } from "../dialogs/launch";
import { Resume } from "../dialogs/pause";
import { useMayHavePauses } from "../dialogs/upgrade";
import { describeLimit, describeQueueTimeout, number, plural } from "../format";
import { eventPool } from "../ids";
import { href } from "../state/route";
import { useIsAdmin } from "../state/session";
import { needsScript } from "../workflow";

const COLUMNS: Column<EventDefinition>[] = [
  {
    title: "Event",
    cell: (event) => (
      <>
        <Link to="events" id={event.id} />
        <small>{event.title}</small>
      </>
    ),
  },
  {
    title: "Type",
    cell: (event) =>
      event.type === "workflow" ? (
        <>
          Workflow, {plural(event.nodes?.length ?? 0, "node")}
          <small>{needsScript(event) ? "Run it with fermata exec" : "The cluster runs it"}</small>
        </>
      ) : (
        "Event"
      ),
  },
  {
    title: "Status",
    cell: ({ enabled, pause }) => (
      <>
        {pause && (
          <>
            <Badge tone="warn">Paused</Badge>{" "}
          </>
        )}
        {enabled ? !pause && <Badge tone="good">Enabled</Badge> : <Badge>Disabled</Badge>}
        {pause && (
          <small>
            <PauseText pause={pause} />
          </small>
        )}
      </>
    ),
  },
  {
    title: "Running",
    kind: "numeric",
    optional: true,
    cell: ({ running, max }) => running != null && <Ratio value={running} max={max} />,
  },
  {
    title: "Last result",
    optional: true,
    cell: ({ last_result }) => last_result && <LastResult result={last_result} />,
  },
  {
    title: "Last success",
    optional: true,
    cell: ({ last_result, last_success }) =>
      last_success ? <Ago at={last_success.ended_at} /> : last_result && "None",
  },
  {
    title: "Next run",
    optional: true,
    cell(event) {
      const status = event.schedule_status;
      if (!status) return null;
      const notRun = describeNotRun(status);
      return (
        <>
          <NextRun status={status} />
          {event.enabled && <small>{describeNextRun(event)}</small>}
          {notRun && <Badge tone="warn">{notRun}</Badge>}
        </>
      );
    },
  },
  {
    title: "Limits",
    kind: "wide",
    cell({ limits, max, category, inherit_rates, quota, queue_timeout_s }) {
      const isReplaced = ({ type }: Limit) => quota && (type === "job" || type === "queue");
      const others = limits.filter((it) => it.enabled && !isReplaced(it)).map(describeLimit);
      if (max) others.unshift(`At most ${number(max)} running`);
      const first = quota ? (
        <>
          Quota <Link to="quotas" id={quota} />
        </>
      ) : (
        (others.shift() ?? "None of its own")
      );
      if (queue_timeout_s != null) {
        others.push(`Queue timeout: ${describeQueueTimeout(queue_timeout_s).toLowerCase()}`);
      }
      if (category) others.push(`Category ${category}`);
      if (inherit_rates === false) others.push("Drops inherited shared rates");
      return (
        <>
          {first}
          <small>{others.join(" · ")}</small>
        </>
      );
    },
  },
];

function NewEventDialog() {
  const [draft, setDraft] = useState({ id: "" });
  async function create() {
    try {
      await request("PUT", resource("events", draft.id), draft, { "If-None-Match": "*" });
    } catch (error) {
      if (toApiError(error).status !== 412) throw error;
      throw new ApiError("An event with this ID already exists.", 412, "id");
    }
    location.hash = href("events", draft.id);
  }
  return (
    <FormDialog title="New event" submit="Create" done="Event created" onSubmit={create}>
      <Fields
        value={draft}
        onChange={setDraft}
        specs={{ id: { label: "ID", required: true }, title: { label: "Title" } }}
      />
    </FormDialog>
  );
}

export function EventsView() {
  const admin = useIsAdmin();
  const status = useMayHavePauses() ? "true" : undefined;
  const actions: Column<EventDefinition> = {
    title: "Actions",
    kind: "buttons",
    cell: (event) => (
      <>
        {admin && event.pause && <Resume id={eventPool(event.id)} />}
        <LaunchButton event={event} />
        <a class="button" href={href("events", event.id)}>
          {admin ? "Edit" : "View"}
        </a>
      </>
    ),
  };
  return (
    <>
      <PageHeader title="Events" subtitle="Job definitions and their limits">
        {admin && (
          <DialogButton label="New event" primary>
            <NewEventDialog />
          </DialogButton>
        )}
      </PageHeader>
      <div class="card">
        <PagedTable
          path="events"
          query={{ status }}
          columns={[...COLUMNS, actions]}
          rowKey={byId}
          empty={
            <Empty title="No events yet" command="fermata event set nightly --max 1">
              {admin ? "Select New event, or run:" : "Ask an administrator to run:"}
            </Empty>
          }
        />
      </div>
    </>
  );
}
