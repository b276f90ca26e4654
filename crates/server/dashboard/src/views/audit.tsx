import type { AuditEntry } from "../api/types";
import { Card, Empty } from "../components/layout";
import { type Column, PagedTable } from "../components/table";
import { Badge, Time } from "../components/values";
import { words } from "../format";

function action({ operation, action }: AuditEntry) {
  // Key changes are recorded as `put_settings`, which older clients understand.
  const name = operation ?? action;
  return <Badge>{words(name.replace(/^put_/, "save_"))}</Badge>;
}

const COLUMNS: Column<AuditEntry>[] = [
  { title: "Time", cell: ({ at }) => <Time at={at} /> },
  { title: "Actor", cell: ({ actor }) => actor ?? "–" },
  { title: "Action", cell: action },
  { title: "Target", cell: ({ target }) => target ?? "–" },
  { title: "Change", kind: "wide", cell: ({ change }) => change ?? "–" },
];

export function AuditView() {
  return (
    <Card title="Audit log" aside="Newest first">
      <PagedTable
        path="audit"
        columns={COLUMNS}
        rowKey={(entry) => entry.number}
        empty={
          <Empty title="No changes yet">
            Edits, overrides and resets are recorded here. Start by{" "}
            <a href="#/events">creating an event</a>.
          </Empty>
        }
      />
    </Card>
  );
}
