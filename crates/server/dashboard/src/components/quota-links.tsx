import { Fragment } from "preact";
import { number } from "../format";
import { REDACTED } from "../ids";
import { tenantHref } from "../state/route";
import { Link } from "./values";

const NAMES_MAX = 4;

/** With a tenant, it leads to that tenant's page in the quota. */
export function QuotaLink({ quota, tenant }: { quota: string; tenant?: string }) {
  if (!tenant || quota === REDACTED) return <Link to="quotas" id={quota} />;
  return (
    <a class="id" href={tenantHref(quota, tenant)}>
      {quota}
    </a>
  );
}

export function QuotaLinks({ names, tenant }: { names: string[]; tenant?: string }) {
  return (
    <>
      {names.slice(0, NAMES_MAX).map((name, index) => (
        <Fragment key={index}>
          {index > 0 && ", "}
          <QuotaLink quota={name} tenant={tenant} />
        </Fragment>
      ))}
      {names.length > NAMES_MAX && ` and ${number(names.length - NAMES_MAX)} more`}
    </>
  );
}
