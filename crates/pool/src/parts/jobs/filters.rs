//! Keeps the indexes of job filters up to date (S99).

use alloc::boxed::Box;
use alloc::string::String;

use crate::model::attribute::{Attribute, find_attribute};
use crate::model::command::Executor;
use crate::model::job::{Job, JobNumber, State};
use crate::model::retention::JobResult;
use crate::model::time::Instant;
use crate::parts::jobs::Jobs;
use crate::parts::jobs::index::listing::{
    ABORTED, COMPLETE, Class, Labels, Listing, OpenFailures, reason_bit,
};
use crate::parts::jobs::index::postings::Summary;

/// What the indexes know of a job.
struct Listed {
    labels: Labels,
    class: Class,
    summary: Summary,
    /// Set for an open failure, with its pool if that is shared.
    open_failure: Option<Option<Box<str>>>,
    /// Whether it is a permit without an event, whose caller has seen how it ended.
    is_plain_permit: bool,
    /// Whether it is a run whose failure the total already has, as that of a step.
    has_failed_in_step: bool,
}

/// The time by which a job is filtered: its end, or its submission while it is unfinished.
pub(crate) fn listed_time(job: &Job) -> Instant {
    match &job.state {
        State::Ended(end) => end.at,
        _ => job.launched_at,
    }
}

impl Jobs {
    pub(crate) fn listing(&self) -> &Listing {
        &self.listing
    }

    pub(crate) fn open_failures(&self) -> &OpenFailures {
        &self.open_failures
    }

    pub(crate) fn reported_failures(&self) -> &OpenFailures {
        &self.reported_failures
    }

    pub(crate) fn event_failures(&self) -> &OpenFailures {
        &self.event_failures
    }

    /// Whether a job has failed, and was neither rerun nor dismissed.
    pub(crate) fn is_open_failure(&self, number: JobNumber, job: &Job) -> bool {
        let (State::Ended(end), Some(JobResult::Failed)) = (&job.state, JobResult::of(job)) else {
            return false;
        };
        let is_handled = self
            .attributes(number)
            .iter()
            .any(|attribute| matches!(attribute, Attribute::RetriedAs(_) | Attribute::Dismissed));
        !is_handled
            && (self.interned(job).spec.executor != Executor::Caller || !end.is_unused_permit())
    }

    /// The jobs of a run's steps that are open failures.
    pub(crate) fn failed_steps(&self, run: JobNumber) -> impl Iterator<Item = JobNumber> {
        let steps = self.run(run).into_iter().flat_map(|run| &run.steps);
        let jobs = steps.filter_map(|step| Some(step.job.as_ref()?.number));
        jobs.filter(|number| {
            self.get(*number)
                .is_some_and(|job| self.is_open_failure(*number, job))
        })
    }

    fn listed(&self, number: JobNumber) -> Option<Listed> {
        let job = self.get(number)?;
        let interned = self.interner.get(job.spec)?;
        let (result, attributes) = (JobResult::of(job), self.attributes(number));
        // Finished takes and duplicates are kept only to answer a repeated request (S86, S101).
        if result.is_some()
            && (interned.is_take || find_attribute!(attributes, DuplicateOf).is_some())
        {
            return None;
        }
        let is_shared = job.unresolved.is_none() && !interned.has_own_pool(job.parent.as_deref());
        let pool = is_shared.then(|| self.pool_name(number, job, interned));
        let labels = Labels::new([
            interned.spec.event.as_deref(),
            pool.as_deref(),
            self.job_options(number).tenant.as_deref(),
            self.job_owner(number),
        ]);
        let end = match &job.state {
            State::Ended(end) => end
                .result
                .err()
                .map_or(COMPLETE, |it| ABORTED | reason_bit(it)),
            _ => 0,
        };
        let is_retried = find_attribute!(attributes, RetriedAs).is_some();
        let is_open = result == Some(JobResult::Failed) && self.is_open_failure(number, job);
        let at = listed_time(job);
        Some(Listed {
            labels,
            class: Class { result, is_retried },
            summary: Summary {
                earliest: at,
                latest: at,
                bits: labels.bits(end),
            },
            open_failure: is_open.then(|| pool.map(Box::from)),
            is_plain_permit: interned.spec.executor == Executor::Caller && interned.event.is_none(),
            has_failed_in_step: is_open && attributes.contains(&Attribute::FailedInStep),
        })
    }

    pub(super) fn list_job(&mut self, number: JobNumber) {
        let Some(listed) = self.listed(number) else {
            return;
        };

        self.listing
            .insert(number, &listed.labels, listed.class, &listed.summary);
        if let Some(pool) = listed.open_failure {
            let (at, is_in_total) = (listed.summary.latest, !listed.has_failed_in_step);
            self.open_failures
                .insert(pool.as_deref(), at, number, is_in_total);
            let event = self.event_of(number).cloned();
            self.event_failures
                .insert(event.as_deref(), at, number, false);
            if !listed.is_plain_permit {
                self.reported_failures
                    .insert(pool.as_deref(), at, number, is_in_total);
            }
        }
    }

    pub(super) fn unlist_job(&mut self, number: JobNumber) {
        let Some(listed) = self.listed(number) else {
            return;
        };

        self.listing.remove(number, &listed.labels, listed.class);
        if let Some(pool) = listed.open_failure {
            self.open_failures
                .remove(pool.as_deref(), listed.summary.latest, number);
            let event = self.event_of(number).cloned();
            self.event_failures
                .remove(event.as_deref(), listed.summary.latest, number);
            if !listed.is_plain_permit {
                self.reported_failures
                    .remove(pool.as_deref(), listed.summary.latest, number);
            }
        }
    }

    pub(super) fn check_listing(&self) -> Result<(), String> {
        let (mut listing, mut failures) = (Listing::default(), 0);
        for (number, _) in self.tables.jobs.iter() {
            if let Some(listed) = self.listed(number) {
                listing.insert(number, &listed.labels, listed.class, &listed.summary);
                failures +=
                    usize::from(listed.open_failure.is_some() && !listed.has_failed_in_step);
            }
        }
        if listing.sizes() != self.listing.sizes() || failures != self.open_failures.all.len() {
            return Err("the filter indexes do not match the jobs".into());
        }
        Ok(())
    }
}
