// Gives work that names no tenant that of the permit or job around it.
import type { TenantChoice } from "../base/thread-messages";
import type { Session } from "../cluster/session";
import { NO_TENANT, type Tenant } from "../context/defaults";
import { type Lender, openBlocks, processLenders } from "../context/lending";
import { FermataError, shown } from "../errors";

/**
 * `named` is the tenant of the call or its context.
 * @internal
 */
export function chooseTenant(
  session: Session,
  quota: string,
  named: Tenant | undefined,
): TenantChoice {
  if (named === NO_TENANT) return { tenantSource: "none" };
  if (named != null) return { tenant: named };
  const tenant = inherited(session, quota);
  return tenant === undefined ? {} : { tenant, tenantSource: "inherited" };
}

function inherited(session: Session, quota: string): string | undefined {
  const hasQuota = (lender: Lender) => lender.covers(session, quota);
  // What encloses a worker does not enclose its jobs, which belong to many tenants.
  const block = openBlocks().find((lender) => hasQuota(lender) || lender.isJob);
  if (block?.isRunning) return block.tenant;
  if (block) {
    throw new FermataError(
      `job ${block.job} of tenant ${shown(block.tenant)} has ended, and a timer or promise that it ` +
        "started may be serving other jobs by now; await this call in the handler, or give it or " +
        "its context() a tenant, or tenant: NO_TENANT",
    );
  }
  const levels = processLenders(session);
  const level =
    levels.find(hasQuota) ??
    levels.find((lender) => lender.isJob && lender.tenant) ??
    levels.find((lender) => lender.tenant);
  return level?.tenant;
}
