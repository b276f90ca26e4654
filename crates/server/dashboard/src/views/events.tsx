import { useState } from "preact/hooks";
import { ApiError, request, resource, toApiError } from "../api/http";
import type { EventDefinition, Limit } from "../api/types";
import { DialogButton, FormDialog } from "../components/dialog";
import { EVENT_COLUMNS, ResumeEvent, STATUS_QUERY } from "../components/event-columns";
import { Fields } from "../components/form";
import { Empty, PageHeader } from "../components/layout";
import { byId, type Column, PagedTable } from "../components/table";
import { Link } from "../components/values";
import { SubmitButton } from "../dialogs/submit";
import { describeLimit, describeQueueTimeout, number, plural } from "../format";
import { editorHref } from "../state/route";
import { useIsAdmin } from "../state/session";
import { needsScript } from "../workflow";

const COLUMNS: Column<EventDefinition>[] = [
  ...EVENT_COLUMNS,
  {
    title: "Workflow",
    optional: true,
    cell: (event) =>
      event.type === "workflow" && (
        <>
          {plural(event.nodes?.length ?? 0, "step")}
          <small>{needsScript(event) ? "Run it with fermata exec" : "The cluster runs it"}</small>
        </>
      ),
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
    location.hash = editorHref(draft.id);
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
  const actions: Column<EventDefinition> = {
    title: "Actions",
    kind: "buttons",
    cell: (event) => (
      <>
        <ResumeEvent event={event} />
        <SubmitButton event={event} />
        <a class="button" href={editorHref(event.id)}>
          {admin ? "Edit" : "Definition"}
        </a>
      </>
    ),
  };
  return (
    <>
      <PageHeader title="Events" subtitle="What can run, how it last went and what it waits for">
        {admin && (
          <DialogButton label="New event" primary>
            <NewEventDialog />
          </DialogButton>
        )}
      </PageHeader>
      <div class="card events">
        <PagedTable
          path="events"
          query={STATUS_QUERY}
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
