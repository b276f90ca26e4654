import { Fragment } from "preact";
import type { StoredQuota } from "../api/types";
import { number } from "../format";
import { scarcestRate } from "../rates";
import { useQuotas } from "../state/quota";
import { Card } from "./layout";
import { meterSpan, RateMeter } from "./quota-rates";
import { QuotaStatus } from "./quota-status";
import { type Column, Table } from "./table";
import { Link, Ratio } from "./values";

export function QuotaLinks({ names, max = names.length }: { names: string[]; max?: number }) {
  return (
    <>
      {names.slice(0, max).map((name, index) => (
        <Fragment key={index}>
          {index > 0 && ", "}
          <Link to="quotas" id={name} />
        </Fragment>
      ))}
      {names.length > max && ` and ${number(names.length - max)} more`}
    </>
  );
}

/** A parent and its scarcest rate, on one line. */
export function ParentRate({ name, parent }: { name: string; parent?: StoredQuota }) {
  const { rate, usage } = (parent && scarcestRate(parent)) ?? {};
  return (
    <small class="parent-rate">
      Parent <Link to="quotas" id={name} />
      {rate && usage && (
        <>
          : <Ratio value={usage.used} max={usage.limit} unit={usage.unit} /> {meterSpan(rate)}
        </>
      )}
    </small>
  );
}

interface Ancestor {
  name: string;
  isDirect: boolean;
  /** Absent while it loads, or if the key may not read it. */
  quota?: StoredQuota;
}

const COLUMNS: Column<Ancestor>[] = [
  {
    title: "Quota",
    cell: ({ name, isDirect }) => (
      <>
        <Link to="quotas" id={name} />
        {!isDirect && <small>Through a parent</small>}
      </>
    ),
  },
  {
    title: "Scarcest rate",
    kind: "wide",
    cell({ quota }) {
      if (!quota) return "–";
      const scarcest = scarcestRate(quota);
      return scarcest ? <RateMeter {...scarcest} /> : <span class="muted">No shared rate</span>;
    },
  },
  { title: "Running", kind: "numeric", cell: ({ quota }) => number(quota?.usage.running) },
  { title: "Queued", kind: "numeric", cell: ({ quota }) => number(quota?.usage.queued) },
  {
    title: "Status",
    kind: "wide",
    cell: ({ quota }) => (quota ? <QuotaStatus quota={quota} /> : "–"),
  },
];

/** A quota's ancestors and children, if it has any. */
export function Family({ quota: { parents = [], usage } }: { quota: StoredQuota }) {
  const { ancestors = [], children } = usage;
  const byName = useQuotas(ancestors);
  const rows = ancestors.map((name) => ({
    name,
    isDirect: parents.includes(name),
    quota: byName.get(name),
  }));
  return (
    <>
      {rows.length > 0 && (
        <Card title="Parents" aside="Their limits apply too">
          <Table rows={rows} rowKey={(_, index) => index} columns={COLUMNS} />
        </Card>
      )}
      {children && (
        <Card title="Children" aside="The usage on this page includes theirs">
          <p class="body">
            <QuotaLinks names={children} />
          </p>
        </Card>
      )}
    </>
  );
}
