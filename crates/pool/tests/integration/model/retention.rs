//! Which finished jobs are kept, and when their ids are free (S47, S98, S122, S212).
//!
//! No scenario has owners, chosen IDs, or enough jobs to reach the bounds of a day or of the memory.

use std::collections::BTreeSet;

use super::history::{Fact, Job, Model, Number, Phase};
use super::job_spec;
use fermata_pool::command::Executor;
use fermata_pool::outcome::Reason;
use fermata_pool::query::JobResult;

const FAILED_RETENTION_S: u64 = 7 * 86_400;
const DAY_S: u64 = 86_400;
const GRACE_S: u64 = 60;

#[derive(Clone, Copy, PartialEq)]
enum Tier {
    Ordinary,
    Dropped,
    Failure,
    Result,
}

type Finished<'a, 'b> = (&'a Job<'b>, Tier);

/// The jobs with the most common key. Among equals, the key of the first job wins.
fn most_numerous<'a, 'b, K: PartialEq>(
    jobs: &[Finished<'a, 'b>],
    key: impl Fn(&Job<'b>) -> K,
) -> Vec<Finished<'a, 'b>> {
    let keys = Vec::from_iter(jobs.iter().map(|(job, _)| key(job)));
    let count = |one: &&K| keys.iter().filter(|other| other == one).count();
    let largest = keys.iter().rev().max_by_key(count);
    let has_largest = |(job, _): &Finished<'a, 'b>| Some(&key(job)) == largest;
    Vec::from_iter(jobs.iter().copied().filter(has_largest))
}

impl Model {
    pub(crate) fn result_of(&self, job: &Job<'_>) -> Option<JobResult> {
        let Phase::Ended(result) = job.phase else {
            return None;
        };
        let queued = |fact: &Fact| matches!(fact, Fact::Queued(it) | Fact::Inherited { new: it, .. } if *it == job.number);
        let is_new = || job.attempt == 0 && job.retries == 0 && !self.facts.iter().any(queued);
        let is_undelayed = |fact: &Fact| matches!(fact, Fact::Continues { job: it, delay_s: 0, .. } if *it == job.number);
        let was_delayed =
            || job.request.delay_s.unwrap_or(0) > 0 && !self.facts.iter().any(is_undelayed);
        Some(match result {
            Ok(0) => JobResult::Succeeded,
            Err(Reason::Cancelled) => JobResult::Cancelled,
            Err(Reason::NoWorker) if was_delayed() => JobResult::Failed,
            Err(
                Reason::RateLimited
                | Reason::ConcurrencyLimited
                | Reason::QueueFull
                | Reason::NoWorker,
            ) if is_new() => JobResult::Rejected,
            _ => JobResult::Failed,
        })
    }

    fn tier(&self, job: &Job<'_>, kept: &BTreeSet<Number>) -> Tier {
        let is_kept = kept.contains(&job.number);
        if (job.plan.executor == Executor::Caller && !is_kept) || !self.has_format(3) {
            return Tier::Ordinary;
        }
        let timed_out = |fact: &Fact| matches!(fact, Fact::TimedOut(it) if *it == job.number);
        let is_skipped = job.phase == Phase::Ended(Err(Reason::RateLimited))
            && job.attempt == 0
            && !self.facts.iter().any(timed_out);
        match self.result_of(job) {
            Some(JobResult::Failed) if !is_skipped => Tier::Failure,
            Some(JobResult::Succeeded) if is_kept => Tier::Result,
            None | Some(JobResult::Succeeded) => Tier::Ordinary,
            _ => Tier::Dropped,
        }
    }

    fn is_older_than(&self, job: &Job<'_>, seconds: u64) -> bool {
        job.is_final() && job.ended_at.plus_s(seconds) <= self.now()
    }

    /// Whether a job of the ordinary tier can outlast `retention_s`, when its ID is free.
    fn is_daily(&self, job: &Job<'_>) -> bool {
        self.has_format(9) && job.plan.executor != Executor::Caller && job.joined.is_none()
    }

    /// Narrows the jobs of a group to those of its largest event, and then of that event's largest tenant.
    fn largest_source<'a, 'b>(&self, mut jobs: Vec<Finished<'a, 'b>>) -> Vec<Finished<'a, 'b>> {
        if self.has_format(9) && jobs[0].0.plan.executor != Executor::Caller {
            jobs = most_numerous(&jobs, |job| job.plan.event.clone());
            jobs = most_numerous(&jobs, |job| {
                let tenant = job.tenant().filter(|_| job.joined.is_none());
                tenant.map(str::to_owned)
            });
        }
        jobs
    }

    pub(crate) fn evict_finished(&mut self) {
        self.evict_receipts();
        let (settings, jobs) = (self.settings(), self.jobs());
        let retention_s = u64::from(settings.retention_s);
        let referenced = self.kept_jobs(&jobs);
        let finished = jobs.iter().filter(|job| job.is_final() && !job.evicted);
        let (mut gone, mut kept): (Vec<_>, Vec<_>) = finished
            .map(|job| (job, self.tier(job, &referenced)))
            .partition(|(job, tier)| {
                let longer_s = match tier {
                    Tier::Ordinary if self.is_daily(job) && retention_s >= 3_600 => DAY_S,
                    Tier::Ordinary => 0,
                    _ => FAILED_RETENTION_S,
                };
                self.is_older_than(job, retention_s.max(longer_s))
            });
        kept.sort_by_key(|(job, _)| (job.ended_at, job.number));
        let (mut all, has_groups) = (kept, self.has_format(4));
        let group = |job: &Job<'_>| {
            has_groups.then(|| {
                (
                    job.plan.executor == Executor::Caller,
                    job.limits.and_then(job_spec::quota_name).map(str::to_owned),
                )
            })
        };
        while all.len() > settings.finished_max as usize {
            let surplus = all.iter().position(|(job, tier)| {
                *tier == Tier::Ordinary && self.is_older_than(job, retention_s)
            });
            if let Some(at) = surplus {
                gone.push(all.remove(at));
                continue;
            }
            let kept = self.largest_source(most_numerous(&all, group));
            let first = |tier: Tier| kept.iter().position(|it| it.1 == tier);
            let count = |tier: Tier| kept.iter().filter(|it| it.1 == tier).count();
            let past_grace = |at: &usize| self.is_older_than(kept[*at].0, GRACE_S);
            let other = kept.iter().position(|it| it.1 != Tier::Failure);
            let is_plain = |it: &(_, Tier)| matches!(it.1, Tier::Ordinary | Tier::Dropped);
            let is_flooded =
                first(Tier::Failure).is_some() && count(Tier::Dropped) > kept.len() / 10 + 1;
            let victim = first(Tier::Result)
                .filter(|at| past_grace(at) && count(Tier::Result) * 2 > kept.len())
                .or(kept.iter().position(is_plain).filter(past_grace))
                .or(other.filter(past_grace))
                .or(first(Tier::Dropped).filter(|_| is_flooded))
                .or(first(Tier::Failure)
                    .filter(|at| past_grace(at) || count(Tier::Failure) * 2 > kept.len()))
                .or(other);
            let victim = kept[victim.expect("a finished job")];
            all.retain(|(job, _)| job.number != victim.0.number);
            gone.push(victim);
        }
        let gone = Vec::from_iter(gone.into_iter().map(|(job, _)| job.number));
        for number in gone {
            self.push(Fact::Evicted(number));
        }
    }

    /// The job that a submission with this id would repeat or conflict with.
    pub(crate) fn holder_of(&self, id: &str) -> Option<Job<'_>> {
        let retention_s = self.settings().retention_s.into();
        self.job_named(id).filter(|job| {
            !self.is_older_than(job, retention_s)
                || (self.tier(job, &self.kept_jobs(&self.jobs())) == Tier::Ordinary
                    && !self.is_daily(job))
        })
    }

    /// Renames the retained job whose id a new job takes.
    pub(crate) fn free_id(&mut self, id: &str) {
        if let Some(number) = self.job_named(id).map(|job| job.number) {
            self.push(Fact::Renamed(number, format!("{id}:{}", number + 1).into()));
        }
    }
}
