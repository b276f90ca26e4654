//! Renders the lines of a job's meta log.

use fermata_api::jobs;
use fermata_pool::Pool;
use fermata_pool::job::{Difference, Failure, MetaLine, Note, RequeueCause};

use super::names;
use super::to_api::time;

/// A mismatch warning names the other job only if `is_visible` accepts its id.
pub(super) fn line(
    pool: &Pool,
    line: &MetaLine,
    is_visible: impl Fn(&str) -> bool,
) -> jobs::MetaLine {
    jobs::MetaLine {
        at: time(line.at),
        text: note(pool, &line.note, &is_visible),
    }
}

fn note(pool: &Pool, note: &Note, is_visible: &dyn Fn(&str) -> bool) -> String {
    match note {
        Note::Delayed => "launched with a delay".to_owned(),
        Note::Queued(why) => format!("queued: {}", why.code()),
        Note::QueuedBehind => "queued behind others".to_owned(),
        Note::Started { attempt, server } => match server {
            Some(server) => format!("attempt {attempt} started on {server}"),
            None => format!("attempt {attempt} started on the caller"),
        },
        Note::Confirmed { attempt } => format!("attempt {attempt} confirmed"),
        Note::PutBack { attempt, cause } => {
            let cause = match cause {
                RequeueCause::StartTimeout => "it was not confirmed in time",
                RequeueCause::Takeover => "a new leader took over",
                RequeueCause::ServerOffline => "its server went offline",
                RequeueCause::ServerDraining => "its server is draining",
                RequeueCause::Throttled => "it was throttled",
                RequeueCause::Interrupted => "its worker interrupted it",
            };
            format!("attempt {attempt} requeued: {cause}")
        }
        Note::Stopping(why) => format!("stop requested: {}", why.code()),
        Note::Retry { retry, due } => format!("retry {retry} is due at {due}"),
        Note::Differs(difference) => differs(difference, is_visible),
        Note::DiffersFromQuota(it) => format!(
            "warning: {} is {} here, but quota \"{}\" applies with {}",
            it.what, it.ours, it.job, it.theirs
        ),
        Note::Deadlock(quota) => format!(
            "deadlock: every slot of quota {quota:?} is held by a permit that waits for a nested one"
        ),
        Note::QueueTimeout { timeout_s } => {
            format!("not started within the queue timeout of {timeout_s} s")
        }
        Note::Exited { code } => format!("exited with code {code}"),
        Note::Ended => "ended".to_owned(),
        Note::LinesLeftOut => "lines omitted".to_owned(),
        Note::Failed(failure) => failed(failure),
        Note::Settled(it) => {
            let unit = pool.quota_rate_of(&it.window).map_or("", |rate| &rate.unit);
            let [charged, used] =
                [it.charged, it.actual].map(|count| fermata_ids::amount::number(unit, count));
            let name = names::quota_rate(pool, &it.window);
            format!(
                "settled {}: charged {charged}, used {used}",
                name.as_deref().unwrap_or(&it.window)
            )
        }
        Note::UnknownWindow(window) => {
            format!("warning: the completion names {window}, which this job does not use")
        }
        Note::Throttled { retry_after_s } => format!("throttled: retry after {retry_after_s} s"),
    }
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

fn differs(difference: &Difference, is_visible: &dyn Fn(&str) -> bool) -> String {
    let Difference {
        what,
        ours,
        theirs,
        job,
    } = difference;
    let job = match is_visible(job) {
        true => format!("job {job}"),
        false => "another job".to_owned(),
    };
    format!("warning: {what} is {ours} here and {theirs} in {job} of the same pool")
}
