import type { Backoff, Schemas } from "../api/types";
import { DialogButton } from "../components/dialog";
import { Card, Empty, PageHeader } from "../components/layout";
import { byId, type Column, PagedTable } from "../components/table";
import { Countdown, WindowLink } from "../components/values";
import { ClearBackoff } from "../dialogs/backoff";
import { ClearOverride, OverrideDialog } from "../dialogs/override";
import { describeOverride, plural, sentence, words } from "../format";
import { parseQuotaBucket } from "../ids";
import { useImpact } from "../state/impact";
import { useIsAdmin, useReadsAll } from "../state/session";

type Entry = Schemas["OverrideView"];

function Effect({ id, override }: Entry) {
  const impact = useImpact(id, override);
  if (!impact) return <>–</>;
  return (
    <>
      {plural(impact.jobs, "job")}
      {impact.warnings?.map((text) => (
        <small key={text} class="warn toned">
          {sentence(text)}
        </small>
      ))}
    </>
  );
}

const ID: Column<{ id: string }> = {
  title: "Pool or key",
  cell: ({ id }) => <WindowLink id={id} />,
};

const OVERRIDE_COLUMNS: Column<Entry>[] = [
  ID,
  { title: "Override", cell: ({ override }) => words(describeOverride(override)) },
  {
    title: "Ends in",
    cell: ({ override }) =>
      override.expires_at ? <Countdown at={override.expires_at} /> : "When cleared",
  },
  { title: "Note", kind: "wide", optional: true, cell: ({ override }) => override.note },
];

const OVERRIDE_ACTIONS: Column<Entry> = {
  title: "Actions",
  kind: "buttons",
  cell: ({ id, override }) => (
    <>
      {/* The dialog watches the stream, which has no row for a tenant's window. */}
      {!parseQuotaBucket(id)?.tenant && (
        <DialogButton label="Edit">
          <OverrideDialog id={id} current={override} />
        </DialogButton>
      )}
      <ClearOverride id={id} />
    </>
  ),
};

export function OverridesView() {
  const admin = useIsAdmin();
  const readsAll = useReadsAll();
  return (
    <>
      <PageHeader title="Overrides and backoffs" subtitle="Temporary changes to limits" />
      <Card title="Overrides">
        <PagedTable<Entry>
          path="overrides"
          rowKey={byId}
          columns={[
            ...OVERRIDE_COLUMNS,
            readsAll && { title: "Affects", kind: "wide", cell: (entry) => <Effect {...entry} /> },
            admin && OVERRIDE_ACTIONS,
          ]}
          empty={
            <Empty title="No overrides">
              {admin ? "Set" : "An administrator can set"} one on a <a href="#/pools">pool</a> to
              pause it or change its limits.
            </Empty>
          }
        />
      </Card>
      <Card title="Backoffs">
        <PagedTable<Backoff>
          path="backoffs"
          rowKey={byId}
          columns={[
            ID,
            { title: "Ends in", cell: ({ until }) => <Countdown at={until} /> },
            { title: "Caused by key", cell: ({ key }) => key ?? "–" },
            admin && {
              title: "Actions",
              kind: "buttons",
              cell: ({ id }) => <ClearBackoff id={id} />,
            },
          ]}
          empty={
            <Empty title="No backoffs">
              A backoff holds a pool's jobs, for example after one reports a throttle.
            </Empty>
          }
        />
      </Card>
    </>
  );
}
