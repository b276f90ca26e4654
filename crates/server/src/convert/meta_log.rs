//! Renders the lines of a job's meta log.

use fermata_api::jobs;
use fermata_ids::amount::{number, of_window, plural};
use fermata_pool::ClusterState;
use fermata_pool::command::Executor;
use fermata_pool::condition::{Allowance, ReachedLimit};
use fermata_pool::job::{Difference, Failure, MetaLine, Note, RequeueCause, State};
use fermata_pool::outcome::Reason;
use fermata_pool::query::JobView;
use fermata_pool::refund::Refund;

use super::to_api::time;
use super::visibility::Visibility;
use super::{event_status, names, pauses};

pub(super) const AWAITS_OTHER_WORKER: &str =
    "its last attempt waits for a worker on which it has not failed";
pub(super) const AWAITS_OTHER_CODE: &str = "it waits for a worker whose code knows its params";
pub(super) const AVOIDS_SUSPECTS: &str =
    "it was lost with its worker, and waits for one that runs no other such job";

/// The line names only the jobs and windows that the reader may see.
pub(super) fn line(
    state: &ClusterState,
    job: &JobView<'_>,
    line: &MetaLine,
    visibility: &Visibility,
) -> jobs::MetaLine {
    jobs::MetaLine {
        at: time(line.at),
        text: note(state, job.spec.executor, &line.note, visibility),
    }
}

fn note(state: &ClusterState, executor: Executor, note: &Note, visibility: &Visibility) -> String {
    match note {
        Note::Delayed => "submitted with a delay".to_owned(),
        Note::Queued(why) => ["queued: ", why.code()].concat(),
        Note::QueuedBehind => "queued behind others".to_owned(),
        Note::Started { attempt, worker } => match worker {
            Some(worker) => format!("attempt {attempt} started on {worker}"),
            None if executor == Executor::Cluster => {
                format!("attempt {attempt} started on the cluster")
            }
            None => format!("attempt {attempt} started on the caller"),
        },
        Note::Confirmed { attempt } => format!("attempt {attempt} confirmed"),
        Note::Requeued { attempt, cause } => {
            let cause = match cause {
                RequeueCause::StartTimeout => "it was not confirmed in time",
                RequeueCause::Takeover => "a new leader took over",
                RequeueCause::WorkerOffline => "its worker went offline",
                RequeueCause::WorkerDraining => "its worker is draining",
                RequeueCause::WorkerBusy => "its worker is busy",
                RequeueCause::WorkerLost => "its worker was lost",
                RequeueCause::Unsupported => "its worker's code cannot run it",
                RequeueCause::NotBegun => "its worker did not begin it in time",
                RequeueCause::Throttled => "it was throttled",
                RequeueCause::Interrupted => "its worker interrupted it",
            };
            format!("attempt {attempt} requeued: {cause}")
        }
        Note::Stopping(why) => format!("stop requested: {}", why.code()),
        Note::Retry { retry, due } => format!("retry {retry} is due at {due}"),
        Note::Differs(difference) => {
            differs(difference, visibility.sees_job_id(state, &difference.job))
        }
        Note::DiffersFromQuota(it) => format!(
            "warning: {} is {} here, but quota \"{}\" applies with {}",
            it.what, it.ours, it.job, it.theirs
        ),
        Note::Deadlock(name) => format!(
            "deadlock: every slot of {name:?} is held by a job that waits for a nested permit"
        ),
        Note::QueueTimeout { timeout_s } => {
            format!("not started within the queue timeout of {timeout_s} s")
        }
        Note::Exited { code } => format!("exited with code {code}"),
        Note::Ended => "ended".to_owned(),
        Note::LinesLeftOut => "lines omitted".to_owned(),
        Note::Failed(failure) => failed(failure),
        Note::Settled(it) => {
            let unit = state
                .quota_rate_of(&it.window)
                .map_or("", |rate| &rate.unit);
            let [charged, used] = [it.charged, it.actual].map(|count| number(unit, count));
            let name = names::quota_rate(state, &it.window);
            format!(
                "settled {}: charged {charged}, used {used}",
                name.as_deref().unwrap_or(&it.window)
            )
        }
        Note::UnknownWindow(window) => {
            format!("warning: the completion names {window}, which this job does not use")
        }
        Note::Throttled { retry_after_s } => format!("throttled: retry after {retry_after_s} s"),
        Note::Refunded { attempt, windows } => {
            let visible = windows
                .iter()
                .filter(|refund| visibility.sees_scope(state, &refund.window));
            match &*Vec::from_iter(visible.map(refund)).join("; ") {
                "" => format!("attempt {attempt} refunded"),
                refunds => format!("attempt {attempt} refunded: {refunds}"),
            }
        }
        Note::LimitReached(limit) if visibility.sees_scope(state, &limit.id) => {
            reached(state, limit)
        }
        Note::LimitReached(_) => "limit reached".to_owned(),
        Note::Promoted { priority } => format!("promoted, with priority {priority}"),
        Note::Replaced(job) if visibility.sees_job_id(state, job) => {
            format!("replaced by job {job}")
        }
        Note::Replaced(_) => "replaced by another job".to_owned(),
        Note::HeldAhead { attempt } => format!("attempt {attempt} given to its worker ahead"),
        Note::CancelledUnlessBegun => "to be cancelled, unless its worker begins it".to_owned(),
        Note::ConfirmedInAdvance => "attempt 1 confirmed as its worker's next job".to_owned(),
        Note::AwaitsChildren { children: 1 } => "waits for 1 child".to_owned(),
        Note::AwaitsChildren { children } => format!("waits for {children} children"),
        Note::FinishedDespiteStop => "finished its work before it could be stopped".to_owned(),
        Note::StepRunsOnce => {
            "a retry would repeat a job that must not run twice, so this attempt is the last"
                .to_owned()
        }
        Note::Unsupported(why) => format!("{AWAITS_OTHER_CODE}: {why:?}"),
        Note::AvoidsSuspects => AVOIDS_SUSPECTS.to_owned(),
        Note::AwaitsOtherWorker => AWAITS_OTHER_WORKER.to_owned(),
        Note::WorkflowPaused => "waits until its workflow is resumed".to_owned(),
        Note::RetryDeclined => "the attempt declined a retry, so it is the last".to_owned(),
    }
}

fn refund(refund: &Refund) -> String {
    let unit = refund.unit.as_deref();
    format!(
        "{} to {}, which now counts {}",
        of_window(unit, refund.units),
        refund.window,
        number(unit.unwrap_or_default(), refund.used)
    )
}

/// Describes the pause or event's `max` that aborted a job, which its abort reason does not tell.
pub(crate) fn pause_or_event_max(state: &ClusterState, view: &JobView<'_>) -> Option<String> {
    let State::Ended(end) = &view.job.state else {
        return None;
    };
    if !matches!(
        end.result,
        Err(Reason::RateLimited | Reason::ConcurrencyLimited)
    ) {
        return None;
    }
    let limit = view
        .job
        .meta
        .iter()
        .rev()
        .find_map(|line| match &line.note {
            Note::LimitReached(limit) => Some(limit),
            _ => None,
        })?;
    match &limit.allowance {
        Allowance::Pause { note } => Some(pauses::past_message(state, &limit.id, note)),
        Allowance::EventSlots(max) => Some(event_status::max_message(
            pauses::event_of(&limit.id)?,
            *max,
        )),
        _ => None,
    }
}

fn reached(cluster_state: &ClusterState, limit: &ReachedLimit) -> String {
    let jobs = |count: u64| plural(count, "job");
    let queued = |count: u64| plural(count, "queued job");
    let state = match &limit.allowance {
        Allowance::Slots(count) => format!("allows {} at once", jobs(*count)),
        Allowance::TenantSlots(count) => format!("allows this tenant {} at once", jobs(*count)),
        Allowance::Queue(count) => format!("allows {}", queued(*count)),
        Allowance::TenantQueue(count) => format!("allows this tenant {}", queued(*count)),
        Allowance::Rate {
            count,
            unit,
            window_s,
            period,
        } => {
            let length = period.map_or_else(|| format!("{window_s} s"), |it| it.word().to_owned());
            format!("allows {} per {length}", of_window(unit.as_deref(), *count))
        }
        Allowance::EventSlots(count) => format!("has a max of {} at once", jobs(*count)),
        Allowance::Pause { note } => {
            return format!(
                "not started: {}",
                pauses::past_message(cluster_state, &limit.id, note)
            );
        }
        Allowance::Backoff => "is backing off".to_owned(),
        Allowance::Slowdown => "is slowed by the vendor's responses".to_owned(),
    };
    let source = if limit.is_overridden {
        " (overridden)"
    } else {
        ""
    };
    format!("limit reached: {} {state}{source}", limit.id)
}

fn failed(failure: &Failure) -> String {
    let what = match failure.attempt {
        Some(attempt) => format!("attempt {attempt} failed"),
        None => "not started".to_owned(),
    };
    let why = match failure.result {
        Ok(code) => format!("code {code}"),
        Err(reason) => reason.code().to_owned(),
    };
    match failure.description.trim() {
        "" => format!("{what}: {why}"),
        said => format!("{what}: {why}: {said}"),
    }
}

fn differs(difference: &Difference, is_visible: bool) -> String {
    let Difference {
        what,
        ours,
        theirs,
        job,
    } = difference;
    let job = if job.is_empty() {
        "the open window".to_owned()
    } else if is_visible {
        format!("job {job}")
    } else {
        "another job".to_owned()
    };
    if fermata_ids::prefix(what) == Some(fermata_ids::RATE) {
        return format!(
            "warning: {what} is {ours} here and {theirs} in {job}; a key has one window, so only one of the two applies"
        );
    }
    format!("warning: {what} is {ours} here and {theirs} in {job} of the same pool")
}
