import { Fragment } from "preact";
import type { StoredQuota } from "../api/types";
import { number } from "../format";
import { Card } from "./layout";
import { LimitMeter } from "./limit-meter";
import { Table } from "./table";
import { Link } from "./values";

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

/** A quota's ancestors and children, if it has any. */
export function Family({ quota: { name, usage } }: { quota: StoredQuota }) {
  const { limits = [], condition, children } = usage;
  const inherited = limits.filter((limit) => limit.quota !== name);
  return (
    <>
      {inherited.length > 0 && (
        <Card title="Parents" aside="Their limits apply too">
          <Table
            rows={inherited}
            rowKey={(_, index) => index}
            columns={[
              { title: "Quota", cell: ({ quota }) => <Link to="quotas" id={quota} /> },
              {
                title: "Used",
                kind: "wide",
                cell: (limit) => <LimitMeter limit={limit} condition={condition} />,
              },
            ]}
          />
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
