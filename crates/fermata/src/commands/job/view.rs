//! Formats a job as a status line, a table row or a detailed view.

use fermata_api::children::ChildCounts;
use fermata_api::jobs::{Job, JobState};
use fermata_api::live::Progress;
use fermata_api::workflows::Runner;
use fermata_ids::amount::with_unit;

use super::{children, steps};
use crate::output::limits::limit;
use crate::output::printer::{Printer, Tone};
use crate::output::table::{Cell, cell, enabled, fields, maybe};
use crate::text::{indented, job_status, json_name, printable};

pub(super) const HEADING: [&str; 12] = [
    "JOB",
    "STATE",
    "RESULT",
    "QUOTA/POOL",
    "PRIORITY",
    "ATTEMPT",
    "WORKER",
    "SUBMITTED",
    "TENANT",
    "EVENT",
    "ENDED",
    "ERROR",
];

pub(super) fn row(job: &Job) -> [Cell; 12] {
    let kind = job.take.then(|| "take".to_owned());
    let links = [
        job.retry_of.as_ref().map(|_| "is a rerun".to_owned()),
        job.retried_as.as_ref().map(|_| "was rerun".to_owned()),
        job.replaced_by.as_ref().map(|_| "was replaced".to_owned()),
        job.dismissed.then(|| "dismissed".to_owned()),
    ];
    let awaited = children::awaited(job.state, job.child_counts);
    let progress = awaited.map(|counts| format!("children: {}", children::summary(counts)));
    let progress = progress.or(job.progress.map(bar));
    let parts = [kind, progress, result(job)].into_iter().chain(links);
    let outcome: Vec<_> = parts.flatten().collect();
    [
        cell(&job.id),
        state(job),
        cell(outcome.join(", ")),
        maybe(job.quota.as_ref().or(job.pool.as_ref())),
        cell(job.priority.get()),
        cell(job.attempt),
        maybe(worker(job)),
        cell(job.launched_at),
        maybe(job.tenant.as_ref()),
        maybe(job.event.as_ref()),
        maybe(job.ended_at),
        maybe(job.error.as_ref()),
    ]
}

pub(super) fn line(job: &Job, printer: Printer) -> String {
    let state_word = json_name(&job.state);
    let more = match job.state {
        JobState::Delayed => job.due_at.map(|due_at| format!("due at {due_at}")),
        JobState::Queued => job.position.map(|position| match position {
            0 => "next in queue".to_owned(),
            ahead => format!("{ahead} ahead"),
        }),
        JobState::Starting | JobState::Active => {
            let stopping = if job.cancel { ", stop requested" } else { "" };
            let activity = activity(
                job.attempt,
                executor(worker(job), job.run),
                job.child_counts,
            );
            let progress = job.progress.map_or_default(|it| format!("  {}", bar(it)));
            Some(activity + stopping + &progress)
        }
        JobState::Complete | JobState::Aborted => result(job),
    };
    let more = more.map_or_else(String::new, |more| format!("  {}", printable(&more)));
    let state_word = printer.paint(tone(job), &state_word);
    let link = match (&job.replaced_by, &job.retry_of) {
        _ if job.deduplicated => "  (deduplicated)".to_owned(),
        (Some(newer), _) => format!("  (replaced by {})", printable(newer)),
        (None, Some(original)) => format!("  (rerun of {})", printable(original)),
        (None, None) => String::new(),
    };
    format!("{}  {state_word}{more}{link}\n", job.id)
}

/// Such as `[###-------] 3/10`.
fn bar(Progress { done, total }: Progress) -> String {
    const WIDTH: usize = 10;
    let filled = (u128::from(done.min(total)) * WIDTH as u128).checked_div(total.into());
    let filled = "#".repeat(filled.unwrap_or(0) as usize);
    format!("[{filled:-<WIDTH$}] {done}/{total}")
}

/// What a job does once it has started.
pub(super) fn activity(attempt: u32, executor: &str, counts: Option<ChildCounts>) -> String {
    match counts {
        Some(counts) => format!("waiting for its children: {}", children::summary(counts)),
        None => format!("attempt {attempt} on {executor}"),
    }
}

/// A waiting parent still names the worker of its attempt, but does not run there.
fn worker(job: &Job) -> Option<&str> {
    let is_waiting = children::awaited(job.state, job.child_counts).is_some();
    job.server.as_deref().filter(|_| !is_waiting)
}

/// Where an attempt runs.
pub(super) fn executor(worker: Option<&str>, run: Option<Runner>) -> &str {
    match run {
        Some(Runner::Cluster) => "the cluster",
        _ => worker.unwrap_or("its caller"),
    }
}

pub(super) fn details(job: &Job, printer: Printer) -> String {
    let node = job.workflow.as_ref();
    let state = match children::awaited(job.state, job.child_counts) {
        Some(_) => state(job).with_suffix("(waiting for its children)"),
        None => state(job),
    };
    let one = [
        ("job", Some(cell(&job.id))),
        ("state", Some(state)),
        ("progress", job.progress.map(bar).map(cell)),
        ("code", job.code.map(cell)),
        ("reason", job.reason.map(|reason| cell(json_name(&reason)))),
        ("event", job.event.as_ref().map(cell)),
        (
            "pool",
            job.pool.as_ref().filter(|_| job.quota.is_none()).map(cell),
        ),
        ("quota", job.quota.as_ref().map(cell)),
        ("take", job.take.then(|| cell("yes"))),
        ("tenant", job.tenant.as_ref().map(cell)),
        ("owner", job.owner.as_ref().map(cell)),
        ("borrows slot of", job.borrows.as_ref().map(cell)),
        ("deadlock in", job.deadlock.as_ref().map(cell)),
        ("dedup key", job.dedup_key.as_ref().map(cell)),
        ("parent", job.parent.as_ref().map(cell)),
        ("rerun of", job.retry_of.as_ref().map(cell)),
        ("rerun as", job.retried_as.as_ref().map(cell)),
        ("replaced by", job.replaced_by.as_ref().map(cell)),
        ("priority", Some(cell(job.priority.get()))),
        ("position", job.position.map(cell)),
        (
            "executor",
            Some(cell(job.run.map_or_else(
                || json_name(&job.executor),
                |run| json_name(&run),
            ))),
        ),
        (
            "workflow",
            node.map(|node| cell(format!("{} of {}", node.node, node.job))),
        ),
        ("attempt", Some(cell(job.attempt))),
        (
            "throttles",
            (job.throttles > 0).then(|| cell(job.throttles)),
        ),
        ("worker", worker(job).map(cell)),
        ("stop requested", job.cancel.then(|| cell("yes"))),
        ("scheduled for", job.scheduled_at.map(cell)),
        ("submitted", Some(cell(job.launched_at))),
        ("due", job.due_at.map(cell)),
        ("started", job.started_at.map(cell)),
        ("active", job.active_at.map(cell)),
        ("ended", job.ended_at.map(cell)),
        ("lease", job.lease_s.map(|s| cell(format!("{s} s")))),
        (
            "queue timeout",
            job.queue_timeout_s.map(|s| cell(format!("{s} s"))),
        ),
        ("confirm", job.confirm.then(|| cell("yes"))),
        ("params", job.params.as_ref().map(|p| cell(p.as_json()))),
        ("value", job.value.as_ref().map(|it| cell(it.as_json()))),
        ("value not stored", job.value_error.as_ref().map(cell)),
        ("inherit_rates", job.inherit_rates.map(enabled)),
    ];
    let costs = job.cost.iter().map(|(name, amount)| {
        let text = match fermata_ids::prefix(name) {
            Some(_) => format!("{amount} in {name}"),
            None => with_unit(name, *amount),
        };
        ("cost", Some(cell(text)))
    });
    let limits = job.limits.iter().map(|sourced| {
        let text = format!("{} ({})", limit(&sourced.limit), json_name(&sourced.source));
        ("limit", Some(cell(text)))
    });
    let mut text = fields(printer, one.into_iter().chain(limits).chain(costs));
    text.push_str(&children::details(job, printer));
    if !job.steps.is_empty() {
        text.push_str(&format!("\n{}\n", steps::list(&job.steps, printer)));
    }
    text.push_str(&history(job, printer));
    if let Some(description) = &job.description {
        let heading = printer.paint(Tone::Strong, "description");
        text.push_str(&format!("{heading}\n{}", indented(description)));
    }
    text
}

/// The job's meta log, one entry per line.
pub(super) fn history(job: &Job, printer: Printer) -> String {
    let mut text = String::new();
    for meta in &job.meta {
        let at = printer.paint(Tone::Faint, &meta.at.to_string());
        let what = match meta.text.as_str() {
            // The log entry omits the result, which is stored on the job.
            "ended" => format!("the job {}", job_status(job)),
            other => printable(other).into_owned(),
        };
        text.push_str(&format!("{at}  {what}\n"));
    }
    text
}

fn state(job: &Job) -> Cell {
    Cell::new(tone(job), json_name(&job.state))
}

fn result(job: &Job) -> Option<String> {
    let reason = job.reason.map(|reason| json_name(&reason));
    match (reason, job.code) {
        (Some(reason), Some(code)) => Some(format!("{reason}, code {code}")),
        (None, Some(code)) => Some(format!("code {code}")),
        (reason, None) => reason,
    }
}

fn tone(job: &Job) -> Tone {
    match job.state {
        JobState::Delayed | JobState::Queued => Tone::Plain,
        JobState::Starting | JobState::Active => Tone::Busy,
        JobState::Complete if job.has_succeeded() => Tone::Good,
        JobState::Complete | JobState::Aborted => Tone::Bad,
    }
}
