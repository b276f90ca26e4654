//! Jobs start in queue order within each pool.
//!
//! > S19: The order is by priority, highest first, then by submission order. S17: A new job never
//! > overtakes. S20, S21: Only the head of a queue is considered.
//!
//! The starts are replayed in log order, and no waiting job may rank ahead of the one that starts.
//! A job is known to be waiting if its submission has an earlier timestamp than the start, or precedes
//! the starting job's submission. A delayed job waits from its due time. A job without a record of its
//! first attempt was requeued at an unknown time, so it may be overtaken.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use super::executions;
use crate::history::{Attempt, Execution, History};
use crate::record::{JobRequest, SubmissionPlace};
use crate::report::{Invariant, Report};

/// The sort key in a queue, lowest first.
type Rank = (Reverse<i8>, u64);

#[derive(Default)]
struct Queue<'a> {
    waiting: BTreeMap<Rank, &'a str>,
    /// Delayed jobs, by due time.
    delayed: BTreeSet<(i64, Rank, &'a str)>,
}

/// A submission whose position is known.
#[derive(Clone, Copy)]
struct OrderedSubmission<'a> {
    at: SubmissionPlace,
    request: &'a JobRequest,
}

impl OrderedSubmission<'_> {
    fn rank(&self) -> Rank {
        (Reverse(self.request.priority), self.at.number)
    }
}

pub(super) fn check(history: &History, report: &mut Report) {
    let mut submissions: Vec<OrderedSubmission<'_>> =
        history.submissions.values().filter_map(ordered).collect();
    submissions.sort_by_key(|ordered| ordered.at.number);
    let mut submissions = submissions.into_iter().peekable();

    let mut starts: Vec<(&Execution, OrderedSubmission<'_>)> = executions(history)
        .filter_map(|run| Some((run, ordered(history.submissions.get(&run.begin.job)?)?)))
        .collect();
    starts.sort_by_key(|(run, _)| run.begin.start_index);

    let mut queues: BTreeMap<&str, Queue<'_>> = BTreeMap::new();
    for (run, starting) in starts {
        let (start_us, number) = (run.begin.start_us, starting.at.number);
        let waits = |ordered: &OrderedSubmission<'_>| {
            ordered.at.at_us < start_us || ordered.at.number <= number
        };
        while let Some(ordered) = submissions.next_if(waits) {
            if has_first_attempt(history, ordered.request) {
                report.counts.ordered += 1;
                queues
                    .entry(&ordered.request.pool)
                    .or_default()
                    .join(ordered);
            }
        }
        let queue = queues.entry(&starting.request.pool).or_default();
        check_start(queue, run, starting, report);
    }
}

impl<'a> Queue<'a> {
    fn join(&mut self, ordered: OrderedSubmission<'a>) {
        let (rank, job) = (ordered.rank(), ordered.request.job.as_str());
        match ordered.request.due_us {
            Some(due_us) => {
                self.delayed.insert((due_us, rank, job));
            }
            None => {
                self.waiting.insert(rank, job);
            }
        }
    }

    fn leave(&mut self, ordered: OrderedSubmission<'a>) {
        let rank = ordered.rank();
        if let Some(due_us) = ordered.request.due_us {
            self.delayed.remove(&(due_us, rank, &ordered.request.job));
        }
        self.waiting.remove(&rank);
    }

    /// Jobs due exactly at `at_us` stay delayed, since their order within that instant is unknown.
    fn enqueue_due_before(&mut self, at_us: i64) {
        while let Some(&(due_us, rank, job)) = self.delayed.first()
            && due_us < at_us
        {
            self.delayed.pop_first();
            self.waiting.insert(rank, job);
        }
    }
}

fn check_start<'a>(
    queue: &mut Queue<'a>,
    run: &Execution,
    starting: OrderedSubmission<'a>,
    report: &mut Report,
) {
    queue.leave(starting);
    queue.enqueue_due_before(run.begin.start_us);
    if let Some((first, job)) = queue.waiting.first_key_value()
        && *first < starting.rank()
    {
        let request = starting.request;
        report.violate(
            Invariant::QueueOrder,
            format!(
                "{}: {} attempt {} (priority {}) started while {job} (priority {}) waited before it",
                request.pool, request.job, run.begin.attempt, request.priority, first.0.0
            ),
        );
    }
}

fn ordered(request: &JobRequest) -> Option<OrderedSubmission<'_>> {
    let at = request.place?;
    Some(OrderedSubmission { at, request })
}

fn has_first_attempt(history: &History, request: &JobRequest) -> bool {
    history.executions.contains_key(&Attempt {
        job: request.job.clone(),
        number: 1,
    })
}
