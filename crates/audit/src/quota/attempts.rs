//! Derives from a history when each job waited and started.

use std::collections::BTreeMap;
use std::fmt;

use super::history::{Completion, Disposition, History, Job, Span, Start};

/// An observed start with its job.
pub(super) struct Attempt<'a> {
    pub(super) job: &'a Job,
    pub(super) start: &'a Start,
    pub(super) completion: Option<&'a Completion>,
    /// The job was in its queue from this timestamp until the start. Unknown after a refund. Also unknown once
    /// the job may have been retried, since a retry can leave its queue to wait for another worker (S204, S231).
    pub(super) queued_us: Option<i64>,
    /// The attempt was over by this timestamp.
    pub(super) over_us: i64,
}

/// A time in which a job may have had attempts that nobody observed.
pub(super) struct Gap<'a> {
    pub(super) job: &'a Job,
    pub(super) when: Span,
}

/// All attempts of a history.
#[derive(Default)]
pub(super) struct Attempts<'a> {
    /// In log order.
    pub(super) observed: Vec<Attempt<'a>>,
    pub(super) gaps: Vec<Gap<'a>>,
}

impl<'a> Attempts<'a> {
    pub(super) fn of(history: &'a History) -> Self {
        let mut by_job: BTreeMap<&str, BTreeMap<u32, &Start>> = BTreeMap::new();
        for start in &history.starts {
            let starts = by_job.entry(&start.job).or_default();
            starts.insert(start.attempt, start);
        }
        let mut attempts = Self::default();
        for (id, job) in &history.jobs {
            let starts = by_job.remove(id.as_str()).unwrap_or_default();
            attempts.add(history, job, &starts);
        }
        attempts.observed.sort_by_key(|it| it.start.place);
        attempts
    }

    fn add(&mut self, history: &'a History, job: &'a Job, starts: &BTreeMap<u32, &'a Start>) {
        let end_us = job.end.map_or(i64::MAX, |end| end.at_us);
        let mut queued_us = job.submitted.map(|submitted| submitted.at_us);
        let (mut last, mut last_us) = (0, queued_us.unwrap_or(i64::MIN));
        let mut starts = starts.values().copied().peekable();
        let mut throttles = 0;
        while let Some(start) = starts.next() {
            if start.attempt - last > 1 {
                let when = Span::new(last_us, start.at_us);
                self.gaps.push(Gap { job, when });
                queued_us = None;
            }
            let completion = history.completions.get(&(start.job.clone(), start.attempt));
            self.observed.push(Attempt {
                job,
                start,
                completion,
                queued_us,
                over_us: starts.peek().map_or(end_us, |next| next.at_us),
            });
            let throttle = completion.filter(|it| it.disposition == Some(Disposition::Requeued));
            throttles += u32::from(throttle.is_some());
            let may_have_retried = job.retries > 0 && throttles < start.attempt;
            queued_us = throttle
                .filter(|_| !may_have_retried)
                .map(|it| it.when.latest_us);
            (last, last_us) = (start.attempt, start.at_us);
        }
        if job.end.is_none_or(|end| end.attempts > last) {
            let when = Span::new(last_us, end_us);
            self.gaps.push(Gap { job, when });
        }
    }
}

impl Attempt<'_> {
    /// Whether this attempt's job was certainly in its queue when `other` started.
    pub(super) fn waited_during(&self, other: &Attempt<'_>) -> bool {
        self.start.place > other.start.place
            && self.queued_us.is_some_and(|at| at < other.start.at_us)
    }

    /// Whether both jobs have the same pool and tenant.
    pub(super) fn shares_queue(&self, other: &Attempt<'_>) -> bool {
        self.job.pool == other.job.pool && self.job.tenant == other.job.tenant
    }
}

impl fmt::Display for Attempt<'_> {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Start {
            job,
            attempt,
            at_us,
            ..
        } = self.start;
        write!(formatter, "{job} attempt {attempt} at {at_us} µs")
    }
}
