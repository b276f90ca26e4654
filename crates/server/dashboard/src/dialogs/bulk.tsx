// Bulk actions. Each is a series of requests, which a dry run previews with the same filter.
// The action leaves out the jobs that were submitted, or that failed, after the preview began.
import type { ComponentChildren } from "preact";
import { useEffect, useRef, useState } from "preact/hooks";
import { type ApiError, request, resource, toApiError } from "../api/http";
import type { Schemas } from "../api/types";
import { closeDialog, Dialog, FormDialog } from "../components/dialog";
import { Field } from "../components/form";
import { Bar, Link, Time } from "../components/values";
import { number, plural, words } from "../format";
import { byPool } from "../ids";
import { reveal } from "../components/reveal";
import { inSeconds } from "../state/clock";
import { refresh } from "../state/poll";
import { useIsAdmin } from "../state/session";

const PROBLEMS_MAX = 5;

type Filter = Record<string, string | undefined>;
type Retried = Schemas["RetryProgress"];

/** The sum of the steps so far. */
interface Progress {
  /** The jobs that the action took effect on. */
  count: number;
  /** Further counts by their label, such as jobs that were left out. */
  skipped?: Record<string, number>;
  problems?: Retried["problems"];
  /** What the next request needs; absent after the last. */
  cursor?: object;
  /** Of a preview: the cursor that starts the action on the jobs that were counted. */
  counted?: Record<string, number>;
}

type Step = (dryRun: boolean, previous?: Progress) => Promise<Progress>;

/** Runs one series of steps at a time, until it ends or the dialog closes. */
function useSteps(step: Step) {
  const [state, setState] = useState<{
    progress?: Progress;
    error?: ApiError;
    phase: "idle" | "busy" | "done";
  }>({ phase: "idle" });
  const series = useRef(0);
  useEffect(() => () => void series.current++, []);
  async function start(dryRun: boolean, progress?: Progress) {
    const own = ++series.current;
    setState({ progress, phase: "busy" });
    try {
      do {
        progress = await step(dryRun, progress);
        if (own !== series.current) return;
        setState({ progress, phase: progress.cursor ? "busy" : "done" });
      } while (progress.cursor);
    } catch (error) {
      if (own === series.current) setState({ progress, error: toApiError(error), phase: "idle" });
    }
    if (!dryRun) refresh();
  }
  return { ...state, start: (dryRun: boolean, from?: Progress) => void start(dryRun, from) };
}

function Selection({ filter }: { filter: Filter }) {
  return (
    <dl class="plain">
      {Object.entries(filter).map(
        ([name, value]) =>
          value && (
            <div key={name}>
              <dt>{words(name)}</dt>
              <dd>{name === "since" || name === "until" ? <Time at={value} /> : value}</dd>
            </div>
          ),
      )}
    </dl>
  );
}

/** The ticked jobs, which may be on other pages of the list. */
function JobIds({ label, ids }: { label: string; ids: string[] }) {
  return (
    <dl class="plain job-ids">
      <div>
        <dt>{label}</dt>
        <dd tabIndex={0}>{ids.join(", ")}</dd>
      </div>
    </dl>
  );
}

function Skipped({ skipped = {}, problems = [] }: Progress) {
  return (
    <>
      {Object.entries(skipped).map(
        ([why, count]) =>
          count > 0 && (
            <p key={why}>
              {why}: {number(count)}
            </p>
          ),
      )}
      {problems.map(({ job, detail }) => (
        <small key={job}>
          <Link to="jobs" id={job} />: {detail}
        </small>
      ))}
    </>
  );
}

function BulkDialog(props: {
  verb: string;
  participle: string;
  filter: Filter;
  /** Shown in place of the ID of the filter's error group. */
  errorLine?: string;
  step: Step;
  /** Repeats the preview when it changes. */
  options?: unknown;
  children: (state: { preview?: Progress; started: boolean }) => ComponentChildren;
}) {
  const { verb, participle, filter, errorLine, step } = props;
  const preview = useSteps(step);
  const run = useSteps(step);
  useEffect(() => preview.start(true), [props.options]);
  const started = run.phase !== "idle" || Boolean(run.error);
  const { progress, error } = started ? run : preview;
  const [count, total] = [progress?.count ?? 0, preview.progress?.count ?? 0];
  const ready = preview.phase === "done" && total > 0 && run.phase === "idle";
  // A request that failed, as during a failover, may have taken effect without being counted.
  const [isLowerBound, setLowerBound] = useState(false);
  function act() {
    if (run.error) setLowerBound(true);
    run.start(false, run.progress ?? { count: 0, cursor: preview.progress?.counted });
  }
  function describeStatus() {
    const jobs = plural(count, "job");
    if (preview.error) return "The jobs could not be counted.";
    if (preview.phase !== "done") return `Counting… ${number(count)}`;
    if (!started) return `${jobs} will be ${participle}.`;
    const isUncertain = (isLowerBound || run.error) && count < total;
    if (run.phase !== "done")
      return `${isUncertain ? "At least " : ""}${jobs} ${participle} so far.`;
    return isUncertain
      ? `Finished: ${jobs} ${participle}, plus any that the interrupted request ${participle}.`
      : `${jobs} ${participle}.`;
  }
  return (
    <Dialog title={`${verb} jobs`}>
      <div class="stack">
        {errorLine && <p class="error-line">{errorLine}</p>}
        <Selection filter={errorLine ? { ...filter, error_group: undefined } : filter} />
        {props.children({ preview: preview.progress, started })}
        <div>
          <p
            class={`notice ${run.phase === "done" && (count >= total || isLowerBound) ? "good" : "warn"}`}
            role="status"
          >
            {describeStatus()}
          </p>
          {started && (
            <Bar
              label="Progress"
              value={run.phase === "done" && isLowerBound ? total : count}
              max={total}
              tone="info"
            />
          )}
        </div>
        {progress && <Skipped {...progress} />}
        {error && (
          <p class="notice bad" role="alert" ref={reveal}>
            {error.message} {started && "It is safe to continue."}
          </p>
        )}
        <div class="actions end">
          <button onClick={closeDialog}>{run.phase === "busy" ? "Stop" : "Close"}</button>
          {preview.error && <button onClick={() => preview.start(true)}>Count again</button>}
          {ready && (
            <button class={verb === "Cancel" ? "danger" : "primary"} onClick={act}>
              {started ? "Continue" : `${verb} ${plural(total, "job")}`}
            </button>
          )}
        </div>
      </div>
    </Dialog>
  );
}

/** The API rejects empty strings. */
const given = (filter: Filter) =>
  Object.fromEntries(Object.entries(byPool(filter)).filter(([, value]) => value));

/** The filter, without the jobs that end after the dialog has opened. */
function useEndedSoFar(filter: Filter) {
  const [now] = useState(() => inSeconds(0));
  return { ...given(filter), until: filter.until && filter.until < now ? filter.until : now };
}

const FAILED_AGAIN = "Reruns that failed too, and are left alone";

/** With `errorLine`, it reruns a group, whose total includes reruns that failed too. */
export function RetryJobsDialog({ filter, errorLine }: { filter: Filter; errorLine?: string }) {
  const admin = useIsAdmin();
  const isGroup = errorLine != null;
  const [again, setAgain] = useState(isGroup);
  const ended = useEndedSoFar(filter);
  const step: Step = async (dry_run, previous) => {
    const body = { ...ended, again, dry_run, ...previous?.cursor };
    const { data } = await request<Retried>("POST", "retry", body);
    const skipped = Object.entries({
      "Already rerun": data.already_retried,
      [FAILED_AGAIN]: data.failed_again,
      "Rejected by a limit; rerun them later": data.rejected,
      "Reruns that their queue timeout may abort": data.may_time_out ?? 0,
      "Cannot be rerun": data.not_retryable,
    }).map(([why, count]) => [why, count + (previous?.skipped?.[why] ?? 0)] as const);
    return {
      count: (previous?.count ?? 0) + data.retried,
      skipped: Object.fromEntries(skipped),
      problems: [...(previous?.problems ?? []), ...(data.problems ?? [])].slice(0, PROBLEMS_MAX),
      cursor: data.after == null ? undefined : { after: data.after, through: data.through },
      counted: { through: data.through },
    };
  };
  return (
    <BulkDialog
      verb="Rerun"
      participle="rerun"
      errorLine={errorLine}
      filter={filter}
      step={step}
      options={again}
    >
      {({ preview, started }) => (
        <>
          <p class="muted">
            Each rerun is a new job that obeys all limits. No job is rerun twice.
            {!admin && " Only your own jobs are rerun."}
          </p>
          {!started && !isGroup && (again || Boolean(preview?.skipped?.[FAILED_AGAIN])) && (
            <Field
              name="again"
              kind="checkbox"
              label="Include reruns that failed too"
              value={again}
              onChange={(value) => setAgain(Boolean(value))}
            />
          )}
        </>
      )}
    </BulkDialog>
  );
}

export function DismissGroupDialog(props: { filter: Filter; errorLine: string }) {
  const admin = useIsAdmin();
  const ended = useEndedSoFar(props.filter);
  const step: Step = async (dry_run, previous) => {
    const body = { ...ended, dry_run, ...previous?.cursor };
    const { data } = await request<Schemas["DismissProgress"]>("POST", "failures/dismiss", body);
    return {
      count: (previous?.count ?? 0) + data.dismissed,
      cursor: data.before == null ? undefined : { before: data.before },
    };
  };
  return (
    <BulkDialog verb="Dismiss" participle="dismissed" step={step} {...props}>
      {() => (
        <p class="muted">
          The jobs stay in the list, but no longer count in the status, and bulk reruns skip them.
          This cannot be undone.
          {!admin && " Only your own jobs are dismissed."}
        </p>
      )}
    </BulkDialog>
  );
}

export function CancelSelectedDialog({ ids, onDone }: { ids: string[]; onDone: () => void }) {
  async function cancel() {
    for (const id of ids) {
      await request("POST", `${resource("jobs", id)}/cancel`).catch((error) => {
        // A job that has ended meanwhile needs no cancellation.
        if (![404, 409].includes(toApiError(error).status)) throw error;
      });
    }
    onDone();
  }
  const jobs = plural(ids.length, "job");
  return (
    <FormDialog
      title={`Cancel ${jobs}?`}
      submit={`Cancel ${jobs}`}
      done="Cancellation requested"
      onSubmit={cancel}
      danger
    >
      <p>Waiting jobs are aborted. Running jobs are told to stop.</p>
      <JobIds label="Jobs" ids={ids} />
    </FormDialog>
  );
}

/** Without a cursor, the server takes a kept job that has ended for a mistyped ID, and rejects it. */
const FROM_NEWEST = { before: Number.MAX_SAFE_INTEGER };

export function CancelJobsDialog({ filter, except = [] }: { filter: Filter; except?: string[] }) {
  const running = filter.state === "starting" || filter.state === "active";
  const step: Step = async (dry_run, previous) => {
    const body = { ...given(filter), except, dry_run, ...(previous?.cursor ?? FROM_NEWEST) };
    const { data } = await request<Schemas["CancelProgress"]>("POST", "cancel", body);
    // The steps go from the newest job to the oldest, so the first that counts one has the bound.
    const bound = data.newest ? { before: data.newest + 1 } : undefined;
    return {
      counted: previous?.counted ?? bound,
      count: (previous?.count ?? 0) + data.cancelled,
      cursor: data.before == null ? undefined : { before: data.before },
    };
  };
  return (
    <BulkDialog
      verb="Cancel"
      participle="cancelled"
      filter={{ ...filter, state: filter.state ?? "queued or delayed" }}
      step={step}
    >
      {() => (
        <>
          {except.length > 0 && <JobIds label="Except" ids={except} />}
          <p class="muted">
            {running
              ? "Each job is told to stop, and keeps its slot until it does."
              : "The jobs are aborted. Running jobs continue."}{" "}
            Jobs that are submitted after the count are not cancelled.
          </p>
        </>
      )}
    </BulkDialog>
  );
}
