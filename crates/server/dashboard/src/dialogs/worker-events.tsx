import { useState } from "preact/hooks";
import { get, request, resource } from "../api/http";
import type { WorkerView } from "../api/types";
import { DialogButton, FormDialog } from "../components/dialog";
import { ListField } from "../components/form";

/** What the server lists if the worker takes none of the admin's events. */
const NONE = "(none)";

function describeEffect({ id, events = [] }: WorkerView) {
  if (events.includes(NONE)) return `${id} takes none of these events, so it gets no jobs.`;
  return events.length
    ? `${id} gets only the jobs of ${events.join(", ")}.`
    : `${id} has no event filter.`;
}

function WorkerEventsDialog({ worker }: { worker: WorkerView }) {
  const [events, setEvents] = useState(worker.admin_events ?? []);
  async function save() {
    const path = resource("servers", worker.id);
    // The request replaces the whole definition, which may have changed since the dialog opened.
    const { groups, max_jobs, enabled, revision, events: now } = await get<WorkerView>(path);
    // With a revision, the server takes the list that is in effect for an echo, and ignores it.
    const isEcho = now?.length === new Set(events).size && now.every((it) => events.includes(it));
    const body = { groups, max_jobs, enabled, events, revision: isEcho ? undefined : revision };
    return describeEffect((await request<WorkerView>("PUT", path, body)).data);
  }
  return (
    <FormDialog title={`Limit the events of ${worker.id}`} submit="Set events" onSubmit={save}>
      <p class="muted">
        If the worker names events itself, it gets only those in both lists. Running jobs continue.
      </p>
      <ListField
        name="events"
        label="Events"
        placeholder="No limit"
        hint="Event IDs, separated by commas"
        value={events}
        onChange={setEvents}
      />
    </FormDialog>
  );
}

export function WorkerEventsButton({ worker }: { worker: WorkerView }) {
  return (
    <DialogButton label="Limit events">
      <WorkerEventsDialog worker={worker} />
    </DialogButton>
  );
}
