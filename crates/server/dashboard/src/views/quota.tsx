import { request, resource, withQuery } from "../api/http";
import type { Topics } from "../api/stream-types";
import type { Quota, StoredQuota } from "../api/types";
import { Confirm } from "../components/dialog";
import { DocumentForm } from "../components/document-form";
import { FailureGroups } from "../components/failures";
import { DrainTile, FailedTile, QueuedTile } from "../components/flow";
import { History } from "../components/history";
import { Card, Empty, LoadState, PageHeader, Tile } from "../components/layout";
import { OverrideText } from "../components/limit-override";
import { LimitTable } from "../components/limit-table";
import { QuotaControls } from "../components/quota-controls";
import { QuotaEditor } from "../components/quota-editor";
import { QuotaLinks } from "../components/quota-links";
import { Plans } from "../components/quota-plans";
import { Rates, RecentChart } from "../components/quota-rates";
import { QuotaTenants } from "../components/quota-tenants";
import { SpendingByQuota } from "../components/spending";
import { Status } from "../components/status";
import { Countdown, Link, Ratio } from "../components/values";
import { CreditButton } from "../dialogs/credit";
import { ClearLimit, ClearOverrides } from "../dialogs/quota-override";
import { paces, plural, words } from "../format";
import { quotaPool } from "../ids";
import { allRates, isRate, jobsMax, limitsOf, monthStartsOn, scarcestRate } from "../rates";
import { inSeconds } from "../state/clock";
import { usePoll } from "../state/poll";
import { checkQuota, useOverrides, useRecentUsage } from "../state/quota";
import { href, route } from "../state/route";
import { useIsAdmin } from "../state/session";
import { useBucket, useStream } from "../state/stream";

function Overview({ quota, live }: { quota: StoredQuota; live?: Topics["pool"] }) {
  const { name, pool, usage } = quota;
  const admin = useIsAdmin();
  const overrides = useOverrides(name).data?.items ?? [];
  const own = limitsOf(usage, name).flatMap((limit) => limit.override ?? []);
  const scarcest = scarcestRate(quota);
  const rankBy = scarcest?.rate ?? allRates(quota)[0] ?? usage.limits?.find(isRate)?.rate;
  const startsOn = monthStartsOn(quota);
  const recent = useRecentUsage(pool, rankBy);
  const bucket = useBucket(route.use().query.range === "live" ? scarcest?.window : undefined);
  const [arrivals, starts] = paces(usage.flow?.arrivals_per_s ?? 0, usage.flow?.starts_per_s ?? 0);
  return (
    <>
      {own.length > 0 && (
        <section class="notice info page-header" aria-label="Overrides">
          <div>
            {own.map((override, index) => (
              <p key={index}>
                <OverrideText override={override} />{" "}
                {admin && own.length > 1 && <ClearLimit name={name} override={override} />}
              </p>
            ))}
          </div>
          {admin && <ClearOverrides name={name} />}
        </section>
      )}
      {usage.oversized_job && (
        <p class="notice neutral">
          Job <Link to="jobs" id={usage.oversized_job} /> costs more than a rate allows, so other
          jobs pass it. Raise the rate or cancel the job.
        </p>
      )}
      {usage.unsettled_usage ? (
        <p class="notice neutral">
          {plural(usage.unsettled_usage, "unread result")} of batches or background calls. Budgets
          hold the maximum cost of each until it is read.
        </p>
      ) : null}
      <div class="tiles compact">
        <Tile label="Running" value={<Ratio value={usage.running} max={jobsMax(quota)} />}>
          {starts} starting
          {usage.slowed_until && (
            <>
              , slowed for <Countdown at={usage.slowed_until} />
            </>
          )}
        </Tile>
        <QueuedTile scope={{ quota: name }} queued={usage.queued} max={quota.queue}>
          {arrivals} arriving
        </QueuedTile>
        <DrainTile flow={usage.flow} queued={usage.queued} />
        <FailedTile scope={{ quota: name }} failures={usage.recent_failures ?? 0} />
      </div>
      {quota.rates.length > 0 && (
        <div class="columns">
          <Rates quota={quota} />
          <RecentChart {...recent} />
        </div>
      )}
      {usage.ancestors && (
        <Card title="Parents" aside="Their limits apply too">
          <LimitTable
            limits={usage.limits?.filter((limit) => limit.quota !== name) ?? []}
            condition={usage.condition}
          />
        </Card>
      )}
      {usage.children && <SpendingByQuota quota={name} limits={usage.limits} />}
      <QuotaTenants quota={quota} overrides={overrides} recent={recent.data} />
      {Boolean(usage.recent_failures) && (
        <FailureGroups
          scope={() => ({ quota: name, since: inSeconds(-86400) })}
          link={{ quota: name, since: "24h" }}
        />
      )}
      {quota.plans && <Plans quota={quota} />}
      <History id={pool} live={live} blocker={bucket} initial="24h" isQuota startsOn={startsOn} />
    </>
  );
}

function Editor({ name }: { name: string }) {
  const admin = useIsAdmin();
  const path = resource("quotas", name);
  async function remove() {
    await request("DELETE", path);
    location.hash = "#/quotas";
  }
  return (
    <>
      <div class="page-header">
        <p class="muted">
          Edits apply at once, also to queued jobs. Usage so far still counts, and an override takes
          precedence.
        </p>
        {admin && (
          <Confirm label="Delete" title={`Delete ${name}?`} done="Quota deleted" onSubmit={remove}>
            New jobs and takes that name this quota will fail. Jobs with its capacity key will
            follow their own limits.
          </Confirm>
        )}
      </div>
      <DocumentForm<Quota> path={path} check={(draft) => checkQuota(name, draft)}>
        {(quota, onChange) => <QuotaEditor quota={quota} onChange={onChange} />}
      </DocumentForm>
    </>
  );
}

export function QuotaView({ id }: { id: string }) {
  const state = usePoll<StoredQuota>(resource("quotas", id));
  const quota = state.data;
  const live = useStream(["pool"], { pool: quotaPool(id), limit: 1 }).pool;
  const view = route.use().query.view === "limits" ? "limits" : undefined;
  if (state.error?.status === 404) {
    return (
      <>
        <PageHeader title={id} parent="quotas" />
        <Empty title="Quota not found">
          Check the name, or <a href="#/quotas">list all quotas</a>.
        </Empty>
      </>
    );
  }
  return (
    <>
      <PageHeader
        title={id}
        parent="quotas"
        subtitle={
          quota?.parents && (
            <>
              Part of <QuotaLinks names={quota.parents} />
            </>
          )
        }
      >
        {quota && <CreditButton limits={limitsOf(quota.usage, id)} />}
        {quota && <QuotaControls quota={quota} />}
      </PageHeader>
      <div class="page-header">
        <div class="quota-status">
          <Status condition={quota?.usage.condition} scope={{ quota: id }} />
          {live?.row?.backoff_key && <small>Backoff set by key {live.row.backoff_key}</small>}
        </div>
        <nav class="tabs" aria-label="Quota">
          {[undefined, "limits"].map((tab) => (
            <a
              key={tab}
              href={withQuery(href("quotas", id), { view: tab })}
              aria-current={tab === view ? "page" : undefined}
            >
              {words(tab ?? "usage")}
            </a>
          ))}
          <a href={withQuery("#/jobs", { quota: id })}>All jobs</a>
        </nav>
      </div>
      <LoadState {...state} />
      {quota && (view ? <Editor name={id} /> : <Overview quota={quota} live={live} />)}
    </>
  );
}
