// The columns that the Overview and the list of events share.
import { withQuery } from "../api/http";
import type { EventDefinition } from "../api/types";
import { ResumeReason } from "../dialogs/pause";
import { eventPool } from "../ids";
import { EventName } from "./event-name";
import { LastResult } from "./event-results";
import { describeNextRun, describeNotRun, NextRun } from "./schedule";
import { Status } from "./status";
import type { Column } from "./table";
import { Badge, Ratio } from "./values";

export const queuedHref = (event: string) => withQuery("#/jobs", { event, state: "queued" });

export function EventStatus({ event: { condition, enabled, pause } }: { event: EventDefinition }) {
  if (condition) return <Status condition={condition} scope={{}} />;
  if (pause) return <Badge tone="warn">Paused</Badge>;
  return <Badge>{enabled ? "Enabled" : "Disabled"}</Badge>;
}

/** The first pause that holds the event, which may be its quota's. Older nodes report only its own. */
export function pauseOf({ id, condition, pause }: EventDefinition) {
  if (condition) return condition.reasons?.find(({ code }) => code === "pause");
  return pause ? { scope: eventPool(id) } : undefined;
}

export const ResumeEvent = ({ event }: { event: EventDefinition }) => (
  <ResumeReason reason={pauseOf(event)} />
);

export const EVENT_COLUMNS: Column<EventDefinition>[] = [
  { title: "Event", cell: ({ id, title }) => <EventName id={id} title={title} /> },
  { title: "Status", kind: "wide", cell: (event) => <EventStatus event={event} /> },
  {
    title: "Last result",
    optional: true,
    cell: ({ last_result }) => last_result && <LastResult result={last_result} />,
  },
  {
    title: "Running",
    kind: "numeric",
    optional: true,
    cell: ({ running, max }) => running != null && <Ratio value={running} max={max} />,
  },
  {
    title: "Queued",
    kind: "numeric",
    optional: true,
    cell: ({ id, queued }) =>
      queued != null && <Ratio value={queued} href={queued ? queuedHref(id) : undefined} />,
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
];
