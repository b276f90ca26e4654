import { cursorBefore } from "../api/http";
import type { Pool, Topics } from "../api/stream-types";
import type { StoredQuota } from "../api/types";
import { Filter } from "../components/filter";
import { Empty, LoadState, PageHeader } from "../components/layout";
import { FailuresNotice } from "../components/pool-status";
import { QuotaTree } from "../components/quota-tree";
import { toneOf, urgency } from "../components/status";
import { Pager, usePages } from "../components/table";
import { Link } from "../components/values";
import { route } from "../state/route";
import { useIsAdmin } from "../state/session";
import { useStream } from "../state/stream";
import { NewQuota } from "./new-quota";

const POOLS_MAX = 200;
const NAMED_MAX = 10;

/** Points to the quotas in trouble that the table leaves out. */
function Elsewhere({ pools, shown }: { pools: Pool[]; shown: StoredQuota[] }) {
  const troubled = pools
    .filter(({ quota }) => quota && !shown.some(({ name }) => name === quota))
    .filter((pool) => urgency(pool.condition))
    .sort((a, b) => urgency(b.condition) - urgency(a.condition));
  const names = new Set(troubled.map((pool) => pool.quota));
  return names.size ? (
    <p class={`notice actions ${toneOf(troubled[0]?.condition.severity)}`}>
      In trouble on other pages:
      {[...names].slice(0, NAMED_MAX).map((name) => (
        <Link key={name} to="quotas" id={name} />
      ))}
      {names.size > NAMED_MAX && "and others"}
    </p>
  ) : null;
}

function NoQuotas() {
  return (
    <Empty title="No quotas yet" command="fermata quota set crm --max 5 --rate 100/1m">
      A quota holds one vendor's limits for all your jobs and clients. Limits on an{" "}
      <a href="#/events">event</a> need no quota.{" "}
      {useIsAdmin() ? "Select New quota, or run:" : "Ask an administrator to run:"}
    </Empty>
  );
}

function QuotaTable({ prefix, pools }: { prefix: string; pools?: Topics["pools"] }) {
  const { page, pager } = usePages<StoredQuota>("quotas", {}, cursorBefore(prefix));
  const quotas = page.data?.items.filter(({ name }) => name.startsWith(prefix)) ?? [];
  const empty =
    prefix || pager.previous ? (
      <Empty title="No quotas match">
        The search is for the start of a name, and is case-sensitive.
      </Empty>
    ) : (
      <NoQuotas />
    );
  return (
    <>
      {pools && (page.data ?? page.error) && !prefix && (
        <Elsewhere pools={pools.rows} shown={quotas} />
      )}
      <div class="card quotas">
        <LoadState {...page} />
        {page.data && <QuotaTree quotas={quotas} empty={empty} />}
        <Pager {...pager} next={page.data?.after?.startsWith(prefix) ? pager.next : undefined} />
      </div>
    </>
  );
}

export function QuotasView() {
  const admin = useIsAdmin();
  const { view, name = "" } = route.use().query;
  const { pools } = useStream(["pools"], { sort: "status", limit: POOLS_MAX });
  if (admin && view === "new") return <NewQuota />;
  return (
    <>
      <PageHeader title="Quotas">
        <Filter name="name" label="Quota starts with" />
        {admin && (
          <a class="button primary" href="#/quotas?view=new">
            New quota
          </a>
        )}
      </PageHeader>
      <FailuresNotice count={pools?.recent_failures} />
      <QuotaTable key={name} prefix={name} pools={pools} />
    </>
  );
}
