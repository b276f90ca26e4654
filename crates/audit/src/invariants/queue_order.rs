//! Jobs start in queue order within each pool.
//!
//! > S19: The order is by priority, highest first, then by launch order. S17: A new job never
//! > overtakes. S20, S21: Only the head of a queue is considered.
//!
//! The starts are replayed in log order, and no waiting job may rank ahead of the one that starts.
//! A job is known to be waiting if its launch has an earlier timestamp than the start, or precedes
//! the starting job's launch. A delayed job waits from its due time. A job without a record of its
//! first attempt was requeued at an unknown time, so it may be overtaken.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use super::executions;
use crate::history::{Attempt, Execution, History};
use crate::record::{Launch, LaunchPlace};
use crate::report::{Invariant, Report};

/// The sort key in a queue, lowest first.
type Rank = (Reverse<i8>, u64);

#[derive(Default)]
struct Queue<'a> {
    waiting: BTreeMap<Rank, &'a str>,
    /// Delayed jobs, by due time.
    delayed: BTreeSet<(i64, Rank, &'a str)>,
}

/// A launch whose position is known.
#[derive(Clone, Copy)]
struct OrderedLaunch<'a> {
    at: LaunchPlace,
    launch: &'a Launch,
}

impl OrderedLaunch<'_> {
    fn rank(&self) -> Rank {
        (Reverse(self.launch.priority), self.at.number)
    }
}

pub(super) fn check(history: &History, report: &mut Report) {
    let mut launches: Vec<OrderedLaunch<'_>> =
        history.launches.values().filter_map(ordered).collect();
    launches.sort_by_key(|ordered| ordered.at.number);
    let mut launches = launches.into_iter().peekable();

    let mut starts: Vec<(&Execution, OrderedLaunch<'_>)> = executions(history)
        .filter_map(|run| Some((run, ordered(history.launches.get(&run.begin.job)?)?)))
        .collect();
    starts.sort_by_key(|(run, _)| run.begin.start_index);

    let mut queues: BTreeMap<&str, Queue<'_>> = BTreeMap::new();
    for (run, starting) in starts {
        let (start_us, number) = (run.begin.start_us, starting.at.number);
        let waits = |ordered: &OrderedLaunch<'_>| {
            ordered.at.at_us < start_us || ordered.at.number <= number
        };
        while let Some(ordered) = launches.next_if(waits) {
            if has_first_attempt(history, ordered.launch) {
                report.counts.ordered += 1;
                queues
                    .entry(&ordered.launch.pool)
                    .or_default()
                    .join(ordered);
            }
        }
        let queue = queues.entry(&starting.launch.pool).or_default();
        check_start(queue, run, starting, report);
    }
}

impl<'a> Queue<'a> {
    fn join(&mut self, ordered: OrderedLaunch<'a>) {
        let (rank, job) = (ordered.rank(), ordered.launch.job.as_str());
        match ordered.launch.due_us {
            Some(due_us) => {
                self.delayed.insert((due_us, rank, job));
            }
            None => {
                self.waiting.insert(rank, job);
            }
        }
    }

    fn leave(&mut self, ordered: OrderedLaunch<'a>) {
        let rank = ordered.rank();
        if let Some(due_us) = ordered.launch.due_us {
            self.delayed.remove(&(due_us, rank, &ordered.launch.job));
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
    starting: OrderedLaunch<'a>,
    report: &mut Report,
) {
    queue.leave(starting);
    queue.enqueue_due_before(run.begin.start_us);
    if let Some((first, job)) = queue.waiting.first_key_value()
        && *first < starting.rank()
    {
        let launch = starting.launch;
        report.violate(
            Invariant::QueueOrder,
            format!(
                "{}: {} attempt {} (priority {}) started while {job} (priority {}) waited before it",
                launch.pool, launch.job, run.begin.attempt, launch.priority, first.0.0
            ),
        );
    }
}

fn ordered(launch: &Launch) -> Option<OrderedLaunch<'_>> {
    let at = launch.place?;
    Some(OrderedLaunch { at, launch })
}

fn has_first_attempt(history: &History, launch: &Launch) -> bool {
    history.executions.contains_key(&Attempt {
        job: launch.job.clone(),
        number: 1,
    })
}
