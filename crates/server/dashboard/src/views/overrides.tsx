import type { Backoff, LimitOverride, Pause, Schemas } from "../api/types";
import { DialogButton } from "../components/dialog";
import { Card, Empty, LoadState, PageHeader } from "../components/layout";
import { describeLimitOverride } from "../components/limit-override";
import { byId, type Column, PagedTable, Pager, Table, usePages } from "../components/table";
import { Ago, Countdown, Link, TenantLink, WindowLink } from "../components/values";
import { ClearBackoff } from "../dialogs/backoff";
import { NewOverrideDialog } from "../dialogs/new-override";
import { ClearOverride, OverrideDialog } from "../dialogs/override";
import { quotaTarget, Resume } from "../dialogs/pause";
import { ClearQuotaBackoff } from "../dialogs/quota-backoff";
import { ClearLimit, limitKey } from "../dialogs/quota-override";
import { describeOverride, describeScope, plural, words } from "../format";
import { parseQuotaBucket } from "../ids";
import { type DetailedOverride, useOverrideDetails } from "../state/override-details";
import { useIsAdmin, useReadsAll } from "../state/session";

function Effect({ impact, limits }: DetailedOverride) {
  if (!impact) return <>–</>;
  return (
    <>
      {plural(impact.jobs, "job")}
      {/* The warnings are about pools and windows. */}
      {!limits?.length &&
        impact.warnings?.map((text) => (
          <small key={text} class="warn toned">
            {text}
          </small>
        ))}
    </>
  );
}

function Target({
  id,
  quota,
  tenant = parseQuotaBucket(id)?.tenant,
}: Pick<Backoff, "id" | "quota" | "tenant">) {
  if (!quota) return <WindowLink id={id} />;
  return (
    <>
      <Link to="quotas" id={quota} />
      {tenant && (
        <small>
          Tenant <TenantLink quota={quota} tenant={tenant} />
        </small>
      )}
    </>
  );
}

/** `part` is set if the row shows one of several limits that have the same ID. */
type Row = DetailedOverride & { part?: LimitOverride };

/** A quota's `max` and its first rate have one ID, but each has its own expiry and note. */
function rowsOf(entry: DetailedOverride): Row[] {
  if (!entry.limits || entry.limits.length < 2) return [entry];
  return entry.limits.map((part) => ({
    ...entry,
    override: { ...entry.override, expires_at: part.expires_at, note: part.note },
    limits: [part],
    part,
  }));
}

const OVERRIDE_COLUMNS: Column<Row>[] = [
  { title: "Pool or quota", cell: (entry) => <Target id={entry.id} quota={entry.quota} /> },
  {
    title: "Override",
    kind: "wide",
    cell: ({ override, impact, limits }) =>
      limits?.length
        ? limits.map(describeLimitOverride).map((text) => <div key={text}>{text}</div>)
        : words(describeOverride(override, impact?.unit)),
  },
  {
    title: "Ends in",
    cell: ({ override }) =>
      override.expires_at ? <Countdown at={override.expires_at} /> : "When cleared",
  },
  { title: "Note", kind: "wide", optional: true, cell: ({ override }) => override.note },
];

const OVERRIDE_ACTIONS: Column<Row> = {
  title: "Actions",
  kind: "buttons",
  cell({ id, override, limits, part, quota }) {
    return (
      <>
        <DialogButton label="Edit">
          <OverrideDialog id={id} current={override} limit={limits?.[0]} />
        </DialogButton>
        {quota && part ? (
          <ClearLimit name={quota} override={part} />
        ) : (
          <ClearOverride
            id={id}
            name={quota ? describeScope(quota, parseQuotaBucket(id)?.tenant) : id}
          />
        )}
      </>
    );
  },
};

const PAUSE_COLUMNS: Column<Pause>[] = [
  {
    title: "Event, pool or quota",
    cell: ({ id, event, quota, tenant }) =>
      event ? (
        <>
          Event <Link to="events" id={event} />
        </>
      ) : (
        <Target id={id} quota={quota} tenant={tenant} />
      ),
  },
  { title: "Began", cell: ({ since }) => <Ago at={since} /> },
  { title: "Ends in", cell: ({ until }) => (until ? <Countdown at={until} /> : "When resumed") },
  { title: "Set by", cell: ({ author }) => author ?? "–" },
  { title: "Note", kind: "wide", optional: true, cell: ({ note }) => note },
];

const PAUSE_ACTIONS: Column<Pause> = {
  title: "Actions",
  kind: "buttons",
  cell: ({ id, quota, tenant }) => (
    <Resume
      {...(quota && tenant ? quotaTarget(quota, tenant) : { id, quota: quota ?? undefined })}
    />
  ),
};

function Pauses() {
  const admin = useIsAdmin();
  return (
    <Card title="Pauses">
      <PagedTable<Pause>
        path="pauses"
        rowKey={byId}
        columns={[...PAUSE_COLUMNS, admin && PAUSE_ACTIONS]}
        empty={
          <Empty title="No pauses">
            A pause holds the jobs of a quota, tenant, event or pool until it is resumed.
          </Empty>
        }
      />
    </Card>
  );
}

export function OverridesView() {
  const admin = useIsAdmin();
  const readsAll = useReadsAll();
  const { page, pager } = usePages<Schemas["OverrideView"]>("overrides");
  const overrides = useOverrideDetails(page.data?.items);
  return (
    <>
      <PageHeader title="Overrides, pauses and backoffs" subtitle="Temporary changes to limits">
        {admin && (
          <DialogButton label="New override" primary>
            <NewOverrideDialog />
          </DialogButton>
        )}
      </PageHeader>
      <Card title="Overrides">
        <LoadState {...page} />
        {page.data && (
          <Table<Row>
            rows={overrides.flatMap(rowsOf)}
            rowKey={({ id, part }) => (part ? `${id} ${limitKey(part.rate)}` : id)}
            columns={[
              ...OVERRIDE_COLUMNS,
              readsAll && {
                title: "Affects",
                kind: "wide",
                cell: (entry) => <Effect {...entry} />,
              },
              admin && OVERRIDE_ACTIONS,
            ]}
            empty={
              <Empty title="No overrides">
                An override changes the limits of a pool, rate bucket or quota at once.{" "}
                {admin ? "Select New override to set one." : "An administrator can set one."}
              </Empty>
            }
          />
        )}
        <Pager {...pager} />
      </Card>
      <Pauses />
      <Card title="Backoffs">
        <PagedTable<Backoff>
          path="backoffs"
          rowKey={byId}
          columns={[
            {
              title: "Pool or quota",
              cell: ({ id, quota, tenant }) => <Target id={id} quota={quota} tenant={tenant} />,
            },
            { title: "Ends in", cell: ({ until }) => <Countdown at={until} /> },
            { title: "Caused by key", cell: ({ key }) => key ?? "–" },
            admin && {
              title: "Actions",
              kind: "buttons",
              cell: ({ id, quota, tenant }) =>
                quota ? (
                  <ClearQuotaBackoff name={quota} tenant={tenant ?? undefined} />
                ) : (
                  <ClearBackoff id={id} />
                ),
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
