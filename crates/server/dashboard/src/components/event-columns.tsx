// The columns that the Overview and the list of events share.
import { withQuery } from "../api/http";
import type { EventDefinition } from "../api/types";
import { ResumeReason } from "../dialogs/pause";
import { EventName } from "./event-name";
import { LastResult } from "./event-results";
import { describeNextRun, describeNotRun, NextRun } from "./schedule";
import { Status } from "./status";
import type { Column } from "./table";
import { Badge, Ratio } from "./values";

export const queuedHref = (event: string) => withQuery("#/jobs", { event, state: "queued" });

/** Adds to an event the status that these columns show. */
export const STATUS_QUERY = { status: "true", condition: "true" };

/** The first pause that holds the event, which may be its quota's. */
export const pauseOf = ({ condition }: EventDefinition) =>
  condition?.reasons?.find(({ code }) => code === "pause");

export const ResumeEvent = ({ event }: { event: EventDefinition }) => (
  <ResumeReason reason={pauseOf(event)} />
);

export const EVENT_COLUMNS: Column<EventDefinition>[] = [
  { title: "Event", cell: ({ id, title }) => <EventName id={id} title={title} /> },
  {
    title: "Status",
    kind: "wide",
    cell: ({ id, condition }) => <Status condition={condition} scope={{ event: id }} />,
  },
  {
    title: "Last result",
    optional: true,
    cell: ({ last_result }) => last_result && <LastResult result={last_result} />,
  },
  {
    title: "Running",
    kind: "numeric",
    cell: ({ running, max }) => <Ratio value={running ?? 0} max={max} />,
  },
  {
    title: "Queued",
    kind: "numeric",
    cell: ({ id, queued }) => (
      <Ratio value={queued ?? 0} href={queued ? queuedHref(id) : undefined} />
    ),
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
