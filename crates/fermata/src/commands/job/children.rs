//! Formats the progress and failures of a job's children, and finds one that holds its parent up.

use fermata_api::children::ChildCounts;
use fermata_api::jobs::{Job, JobState};
use fermata_client::{Client, ClientError};

use crate::config::time::now;
use crate::output::flow::estimate;
use crate::output::printer::Printer;
use crate::output::table::{cell, fields, table};

const BAR_WIDTH: u64 = 30;

/// The counts of a job that has finished its own attempt, and so holds no worker.
pub(super) fn awaited(state: JobState, counts: Option<ChildCounts>) -> Option<ChildCounts> {
    counts.filter(|_| state == JobState::Active)
}

/// Such as `170 of 200 succeeded, 20 failed`.
pub(super) fn summary(counts: ChildCounts) -> String {
    let succeeded = format!("{} of {} succeeded", counts.succeeded, counts.total);
    match counts.failed {
        0 => succeeded,
        failed => format!("{succeeded}, {failed} failed"),
    }
}

/// The progress bar, the expected end and the commonest errors, or nothing for a job without children.
pub(super) fn details(job: &Job, printer: Printer) -> String {
    let Some(counts) = job.child_counts else {
        return String::new();
    };
    let progress = cell(format!("[{}] {}", bar(counts), summary(counts)));
    let end = job.expected_end_at.map(|at| cell(estimate(at, now())));
    let mut text = fields(
        printer,
        [("children", Some(progress)), ("expected end", end)],
    );
    if !job.child_failures.is_empty() {
        let failures = job.child_failures.iter();
        let rows = failures.map(|it| [cell(it.jobs), cell(&it.example), cell(&it.error)]);
        let heading = ["FAILED", "EXAMPLE", "ERROR"];
        text += &format!("\n{}", table(printer, heading, &Vec::from_iter(rows)));
    }
    format!("\n{text}\n")
}

/// It is full only when all children have ended, and a single failure is visible.
fn bar(counts: ChildCounts) -> String {
    let width =
        |count: u32| (u64::from(count) * BAR_WIDTH / u64::from(counts.total.max(1))) as usize;
    let failed = width(counts.failed).max(usize::from(counts.failed > 0));
    let succeeded = width(counts.succeeded + counts.failed).saturating_sub(failed);
    let ended = "#".repeat(succeeded) + &"x".repeat(failed);
    format!("{ended:.<0$}", BAR_WIDTH as usize)
}

/// The first child that waits, or else that runs or has children of its own.
pub(super) async fn unfinished(client: &Client, parent: &str) -> Result<Option<Job>, ClientError> {
    for state in [
        JobState::Queued,
        JobState::Delayed,
        JobState::Starting,
        JobState::Active,
    ] {
        let list = client.list_jobs().parent(parent).state(state).limit(1);
        let mut page = list.clone().send().await?;
        while let ([], Some(after)) = (&page.items[..], &page.after) {
            page = list.clone().after(after).send().await?;
        }
        if let Some(child) = page.items.pop() {
            return Ok(Some(child));
        }
    }
    Ok(None)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bar_shows_one_failure_and_one_unfinished_child() {
        for (succeeded, failed, expected) in [
            (0, 0, ".............................."),
            (0, 1, "x............................."),
            (1_000, 500, "###############xxxxxxx........"),
            (1_998, 1, "############################x."),
            (1_999, 1, "#############################x"),
            (2_000, 0, "##############################"),
        ] {
            let mut counts = ChildCounts::default();
            (counts.total, counts.succeeded, counts.failed) = (2_000, succeeded, failed);
            assert_eq!(bar(counts), expected);
        }
    }
}
