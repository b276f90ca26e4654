//! Tenants that wait at the same priority take turns.
//!
//! > S69: When a head starts, its queue takes a new turn after all turns taken so far. The turn lasts
//! > while the queue has jobs of that priority. S64: While a gate is held, no job of a later rank
//! > passes it. S92: It passes if it cannot delay the holder.
//!
//! Between two starts from one tenant's backlog, every other tenant that waited all that time must
//! have started a job. A refunded start uses a turn too, and so may a start in another pool (S70).
//! A tenant that needs a window of its own may be passed, and so may one whose head costs
//! more than the passing job. A head that costs no more could have started in that job's place.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use crate::quota::attempts::{Attempt, Attempts};
use crate::quota::history::{History, Job, Span};
use crate::quota::report::{Invariant, Report};

pub(super) fn check(history: &History, attempts: &Attempts<'_>, report: &mut Report) {
    for (position, first) in attempts.observed.iter().enumerate() {
        let later = &attempts.observed[position + 1..];
        let Some(distance) = later.iter().position(|it| it.shares_queue(first)) else {
            continue;
        };
        let (between, second) = (&later[..distance], &later[distance]);
        // An empty queue has no turn to keep, and a retry may start without joining the queue.
        let is_backlog = first.queued_us.is_some() && second.waited_during(first);
        if !is_backlog || first.job.tenant.is_none() || first.job.priority != second.job.priority {
            continue;
        }
        let span = Span::new(first.start.at_us, second.start.at_us);
        for (tenant, waiting) in waiting_tenants(first, &later[distance + 1..]) {
            if needs_other_windows(history, tenant, second.job)
                || head_may_cost_more(history, waiting, second)
            {
                continue;
            }
            report.counts.turns += 1;
            let is_theirs = |job: &Job| job.tenant.as_deref() == Some(tenant);
            let mut gaps = attempts.gaps.iter();
            let had_turn = between.iter().any(|it| is_theirs(it.job))
                || gaps.any(|gap| is_theirs(gap.job) && gap.when.overlaps(span));
            if !had_turn {
                let pool = &first.job.pool;
                let what =
                    format!("{pool}: tenant {tenant} had no turn between {first} and {second}");
                report.violate(Invariant::Turns, what);
            }
        }
    }
}

/// Each other tenant's first job among `later` that waited with `first`, at its priority.
fn waiting_tenants<'a>(first: &Attempt<'_>, later: &[Attempt<'a>]) -> BTreeMap<&'a str, &'a Job> {
    later
        .iter()
        .rev()
        .filter(|it| it.job.pool == first.job.pool && it.job.tenant != first.job.tenant)
        .filter(|it| it.job.priority == first.job.priority && it.waited_during(first))
        .filter_map(|it| Some((it.job.tenant.as_deref()?, it.job)))
        .collect()
}

/// Whether the first job in the queue of `waiting` may have cost more than `passing`. That job is
/// `waiting` itself, or an unfinished one ahead of it.
fn head_may_cost_more(history: &History, waiting: &Job, passing: &Attempt<'_>) -> bool {
    let at_us = passing.start.at_us;
    let order = |job: &Job| (Reverse(job.priority), job.submitted.map(|it| it.number));
    let jobs = history.jobs.values();
    jobs.filter(|job| job.pool == waiting.pool && job.tenant == waiting.tenant)
        .filter(|job| order(job) <= order(waiting))
        .filter(|job| job.submitted.is_none_or(|it| it.at_us <= at_us))
        .filter(|job| job.end.is_none_or(|it| it.at_us >= at_us))
        .flat_map(|job| &job.costs)
        .any(|(window, cost)| Some(cost) > passing.job.costs.get(window))
}

/// Whether the tenant's head may have waited for a window that `passing` does not use.
fn needs_other_windows(history: &History, tenant: &str, passing: &Job) -> bool {
    let jobs = history.jobs.values();
    jobs.filter(|job| job.pool == passing.pool && job.tenant.as_deref() == Some(tenant))
        .flat_map(|job| job.costs.keys())
        .any(|window| !passing.costs.contains_key(window))
}
