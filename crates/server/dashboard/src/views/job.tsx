import { get, request, resource } from "../api/http";
import { fieldText } from "../api/json";
import type { Forecast, Job } from "../api/types";
import { waitsForChildren } from "../children";
import { ChildList, ChildSummary } from "../components/children";
import { Confirm, DialogButton } from "../components/dialog";
import { EventName } from "../components/event-name";
import { ForecastView } from "../components/forecast";
import { JobOutput } from "../components/job-output";
import { JobProgress } from "../components/job-progress";
import { describeWorker } from "../components/job-table";
import { Card, Empty, Facts, LoadState, PageHeader } from "../components/layout";
import { Steps } from "../components/steps";
import { Table } from "../components/table";
import { Badge, Costs, failureTone, JobState, Link, TenantLink, Time } from "../components/values";
import { PromoteDialog } from "../dialogs/promote";
import { describeLimit, describeQueueTimeout, words } from "../format";
import { canRerun } from "../rerun";
import { usePoll } from "../state/poll";
import { href } from "../state/route";
import { ownsJob } from "../state/session";

const isWaiting = ({ state }: Job) => state === "queued" || state === "delayed";

async function load(path: string) {
  const { data: job, text } = await request<Job>("GET", path);
  const why = isWaiting(job) ? await get<Forecast>(`${path}/why`) : undefined;
  return { job, why, params: fieldText(text, "params"), value: fieldText(text, "value") };
}

function Value({ text, error }: { text?: string; error?: string | null }) {
  if (!text && !error) return null;
  return (
    <Card title="Value">
      {text ? (
        <pre tabIndex={0}>{text}</pre>
      ) : (
        <p class="body error-line">The value was not stored: {error}</p>
      )}
    </Card>
  );
}

function Details({ job, params }: { job: Job; params?: string }) {
  return (
    <>
      <div class="columns">
        <Card title="Submission">
          <Facts
            items={{
              Event: <EventName id={job.event} />,
              ...(job.quota
                ? { Quota: <Link to="quotas" id={job.quota} /> }
                : { Pool: <Link to="pools" id={job.pool} /> }),
              Owner: job.owner,
              Priority: job.priority,
              Tenant: job.tenant && <TenantLink quota={job.quota} tenant={job.tenant} />,
              "Deduplication key": job.dedup_key,
              Cost: job.cost && <Costs cost={job.cost} quota={job.quota} />,
              "Scheduled for": job.scheduled_at && <Time at={job.scheduled_at} />,
              Submitted: <Time at={job.launched_at} />,
              Due: <Time at={job.due_at} />,
              "Queue timeout":
                job.queue_timeout_s == null ? undefined : describeQueueTimeout(job.queue_timeout_s),
              Workflow: job.workflow && (
                <>
                  <Link to="jobs" id={job.workflow.job} />, step {job.workflow.node}
                </>
              ),
            }}
          />
        </Card>
        <Card title="Attempts" aside={job.attempt > 1 && "Earlier attempts are in the meta log"}>
          <Facts
            items={{
              "Latest attempt": job.attempt || "None yet",
              Worker: describeWorker(job) ?? "None yet",
              Throttles: job.throttles ?? 0,
              "Exit code": job.code,
              Started: <Time at={job.started_at} />,
              Confirmed: <Time at={job.active_at} />,
              Ended: <Time at={job.ended_at} />,
            }}
          />
        </Card>
        <Card title="Limits" aside={job.inherit_rates === false && "Drops inherited shared rates"}>
          {job.quota && (
            <p class="body">
              The quota <Link to="quotas" id={job.quota} /> sets its concurrency, rates and queue
              length.
            </p>
          )}
          <Table
            rows={job.limits}
            rowKey={(_, index) => index}
            empty={
              !job.quota && (
                <p class="body muted">
                  {job.pool
                    ? "This job has no limits."
                    : "Limits are resolved when the job becomes due."}
                </p>
              )
            }
            columns={[
              { title: "Limit", cell: ({ limit }) => describeLimit(limit) },
              {
                title: "Source",
                cell: ({ source }) => <Badge>{words(source === "node" ? "step" : source)}</Badge>,
              },
            ]}
          />
        </Card>
        <Card title="Parameters">
          {params ? <pre tabIndex={0}>{params}</pre> : <p class="body muted">None</p>}
        </Card>
      </div>
      <Card title="Meta log">
        <ol class="log">
          {job.meta?.map(({ at, text }, index) => (
            <li key={index}>
              <Time at={at} />
              <span>{text}</span>
            </li>
          )) ?? <li class="muted">No entries</li>}
        </ol>
      </Card>
    </>
  );
}

function describeCancel(job: Job) {
  if (job.run === "cluster") return "Its running steps are told to stop, and no other step starts.";
  if (waitsForChildren(job))
    return "Its waiting children are aborted, and its running children are told to stop.";
  return "A waiting job is aborted. A running job is told to stop, and keeps its slot until it does.";
}

function describeRerun({ run, workflow, parent, child_counts }: Job) {
  const newRun = "repeats only the steps that did not succeed.";
  if (run === "cluster") return `A new run ${newRun}`;
  if (parent) return "A rerun of its parent repeats all the children that did not succeed.";
  if (child_counts)
    return "Only the children that did not succeed run again, and not the job that spawned them.";
  // A step does not say who runs its workflow.
  if (workflow)
    return `If the cluster runs this step's workflow, a new run ${newRun} Otherwise, a new job repeats this step.`;
  return "A new job runs with the same parameters, and obeys all limits.";
}

function Reruns({ job: { retry_of, retried_as } }: { job: Job }) {
  return retry_of || retried_as ? (
    <p class="notice info">
      {retry_of && (
        <>
          This job is a rerun of <Link to="jobs" id={retry_of} />.{" "}
        </>
      )}
      {retried_as && (
        <>
          This job was rerun as <Link to="jobs" id={retried_as} />.
        </>
      )}
    </p>
  ) : null;
}

export function JobView({ id }: { id: string }) {
  const path = resource("jobs", id);
  const state = usePoll(path, load);
  const { job, why, params, value } = state.data ?? {};
  const isOwned = job != null && ownsJob(job);
  const canCancel = isOwned && !job.ended_at && !job.cancel;
  const mayRerun = isOwned && canRerun(job);
  async function rerun() {
    const { data } = await request<Job>("POST", `${path}/retry`);
    location.hash = href("jobs", data.id);
  }
  return (
    <>
      <PageHeader title={id} parent="jobs" subtitle={job && <JobState job={job} />}>
        {isOwned && isWaiting(job) && (
          <DialogButton label="Promote">
            <PromoteDialog job={job} />
          </DialogButton>
        )}
        {canCancel && (
          <Confirm
            label="Cancel job"
            title={`Cancel ${id}?`}
            done="Cancellation requested"
            onSubmit={() => request("POST", `${path}/cancel`)}
          >
            {describeCancel(job)}
          </Confirm>
        )}
        {mayRerun && (
          <Confirm label="Rerun" title={`Rerun ${id}?`} done="Rerun submitted" onSubmit={rerun}>
            {describeRerun(job)}
          </Confirm>
        )}
      </PageHeader>
      {job?.error && <p class={`notice error-line ${failureTone(job)}`}>{job.error}</p>}
      {job?.dismissed && <p class="notice info">This failure was dismissed.</p>}
      {job?.replaced_by && (
        <p class="notice info">
          This job was replaced by <Link to="jobs" id={job.replaced_by} />.
          {!job.ended_at && " It continues, but will not be retried."}
        </p>
      )}
      {job?.parent && (
        <p class="notice info">
          This job is a child of <Link to="jobs" id={job.parent} />.
        </p>
      )}
      {job && <Reruns job={job} />}
      {job?.rerun_error && <p class="notice info">Rerun is unavailable: {job.rerun_error}</p>}
      {state.error?.status === 404 ? (
        <Empty title="Job not found">
          Finished jobs are removed after the retention period, and a child is listed only by its
          parent until it is submitted. Check the ID, or <a href="#/jobs">list all jobs</a>.
        </Empty>
      ) : (
        <LoadState {...state} />
      )}
      {why && (
        <Card title="Why it waits">
          <div class="body">
            <ForecastView forecast={why} />
          </div>
        </Card>
      )}
      {job?.steps && <Steps steps={job.steps} />}
      {job?.child_counts && <ChildSummary job={job} counts={job.child_counts} />}
      {job?.child_counts && <ChildList key={id} parent={id} />}
      <Value text={value} error={job?.value_error} />
      {job?.progress && (
        <Card title="Progress">
          <div class="body">
            <JobProgress progress={job.progress} />
          </div>
        </Card>
      )}
      {job && <JobOutput job={job} />}
      {job && <Details job={job} params={params} />}
    </>
  );
}
