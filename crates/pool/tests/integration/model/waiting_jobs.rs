//! The model's joins, replacements and promotions (S101, S186, S187).

use fermata_pool::attribute::find_attribute;
use fermata_pool::command::Launch;
use fermata_pool::outcome::Reason;

use super::commands::JobResult;
use super::coverage::Case;
use super::history::{Fact, Job, Model, Number, Phase, Plan};
use super::job_spec;
use super::lanes::lane_of;
use super::turns::queue_of;

/// The place of a promoted job.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Promotion {
    /// In its queue, a higher level goes first.
    pub(crate) level: i16,
    pub(crate) age: isize,
}

impl Model {
    /// The unfinished jobs that have the event and dedup key of a plan, oldest first.
    fn duplicates_of(&self, plan: &Plan) -> Vec<Job<'_>> {
        let key = find_attribute!(&plan.attributes, DedupKey);
        let mut jobs = self.jobs();
        jobs.retain(|job| {
            let has_key = key.is_some() && find_attribute!(&job.plan.attributes, DedupKey) == key;
            has_key && job.plan.event == plan.event && !job.is_final()
        });
        jobs
    }

    pub(crate) fn job_to_join(&self, plan: &Plan) -> Option<Number> {
        let mut waiting = self.duplicates_of(plan);
        waiting.retain(|job| !job.is_running() && !plan.replaces());
        let is_own = |job: &&Job<'_>| job.plan.options.tenant == plan.options.tenant;
        let own = waiting.iter().find(is_own).filter(|_| self.has_format(6));
        own.or(waiting.first()).map(|job| job.number)
    }

    /// Records a launch that joins a job, which takes its priority and time if they are more urgent.
    pub(crate) fn join(&mut self, launch: &Launch, plan: Plan, joined: Number) {
        let (row, priority) = (self.jobs().len(), plan.priority);
        self.free_id(&launch.id);
        self.facts.push(Fact::Launched {
            job: row,
            request: Box::new(launch.clone()),
            plan: Box::new(plan),
        });
        self.facts.push(Fact::Joined { row, joined });
        let job = self.job(joined);
        let wanted = self.now().plus_s(launch.delay_s.unwrap_or(0));
        let is_due_later = matches!(job.phase, Phase::Delayed(due) if due > wanted);
        let keeps_backoff = job.retries > 0 && self.has_format(6);
        if priority > job.priority {
            self.reorder(joined, priority, job.promotion);
        }
        self.reach_if(is_due_later && keeps_backoff, Case::JoinKeptBackoff);
        if is_due_later && !keeps_backoff {
            self.facts.push(Fact::Exempted(joined));
            self.facts.push(Fact::Delayed {
                job: joined,
                due: wanted,
            });
            if wanted == self.now() {
                self.consider_new(joined);
            }
        }
    }

    /// The jobs that a new one replaces.
    fn replaced_by(&self, new: Number) -> Vec<Job<'_>> {
        let job = self.job(new);
        let mut jobs = self.duplicates_of(job.plan);
        jobs.retain(|old| old.number != new && old.tenant() == job.tenant() && !old.is_replaced);
        jobs.retain(|_| job.plan.replaces());
        jobs
    }

    /// Lets a new job wait whatever its limits say, if it replaces one that is queued in its pool.
    pub(crate) fn inherit_place(&mut self, new: Number) {
        let job = self.job(new);
        if job.limits.is_none() || job.plan.queue_timeout_s == Some(0) {
            return;
        }
        let pool = job_spec::pool_of(&job);
        let has_place = |old: &Job<'_>| old.in_queue && job_spec::pool_of(old) == pool;
        if self.replaced_by(new).iter().any(has_place) {
            self.facts.push(Fact::Exempted(new));
        }
    }

    pub(crate) fn replace_duplicates(&mut self, new: Number) {
        if self.job(new).is_final() {
            return;
        }
        let replaced = self.replaced_by(new).into_iter();
        for (old, is_running) in Vec::from_iter(replaced.map(|it| (it.number, it.is_running()))) {
            self.facts.push(Fact::Replaced(old));
            self.reach_if(is_running, Case::ReplacedWhileRunning);
            self.reach_if(!is_running, Case::ReplacedWhileWaiting);
            if !is_running {
                self.end(old, Err(Reason::Cancelled));
            }
        }
    }

    /// Changes a job's sort key. A queued job leaves its queue and enters it again.
    fn reorder(&mut self, job: Number, priority: i8, promotion: Option<Promotion>) {
        self.facts.push(Fact::LanesCompete);
        let is_queued = self.job(job).in_queue;
        if is_queued {
            self.push(Fact::Dequeued(job));
        }
        self.facts.push(Fact::Reordered(job, priority, promotion));
        if is_queued {
            self.push(Fact::Queued(job));
        }
    }

    pub(crate) fn promote(&mut self, id: &str, priority: Option<i8>) -> JobResult {
        let job = self.known(id)?;
        let (number, before) = (job.number, job.priority);
        if job.is_final() {
            return Err("final");
        } else if job.is_running() {
            return Ok((number, true));
        } else if priority.is_some_and(|priority| priority < before) {
            return Err("invalid_request");
        }
        let is_delayed = !job.in_queue;
        if is_delayed {
            self.reorder(number, priority.unwrap_or(before), job.promotion);
            self.facts.push(Fact::Exempted(number));
            self.reach_if(true, Case::PromotedWhileDelayed);
            self.consider_new(number);
        }
        let has_moved = self.job(number).in_queue && self.move_to_front(number, priority);
        Ok((number, !is_delayed && !has_moved))
    }

    /// Puts a job ahead of its own queue, and of the heads of its tenant's lanes in its pool.
    fn move_to_front(&mut self, number: Number, priority: Option<i8>) -> bool {
        let jobs = self.jobs();
        let (job, queue) = (&jobs[number], queue_of(&jobs[number]));
        let mut own = Vec::from_iter(jobs.iter().filter(|it| it.in_queue));
        own.retain(|other| queue_of(other) == queue);
        let mut heads = Vec::from_iter(self.heads().into_iter().map(|head| &jobs[head.job]));
        heads.retain(|head| {
            let is_in_pool = job_spec::pool_of(head) == job_spec::pool_of(job);
            is_in_pool && head.tenant() == job.tenant() && lane_of(head).is_some()
        });
        let highest = own.iter().chain(&heads).map(|it| it.priority).max();
        let priority = priority.or(highest).expect("the job is queued");
        own.retain(|other| other.priority == priority);
        heads.retain(|other| other.priority == priority);
        let first = own.into_iter().min_by_key(|it| it.order());
        let oldest = heads
            .into_iter()
            .min_by_key(|it| (it.signed_age(), it.number));
        let rivals = first.into_iter().chain(oldest);
        let age = rivals
            .filter(|it| it.number != number)
            .map(Job::signed_age)
            .min();
        let leads_queue = first.is_some_and(|first| first.number == number);
        let age = age.filter(|age| !leads_queue || job.signed_age() >= *age);
        let promotion = age.map(|age| Promotion {
            level: first.map_or(0, Job::level_of_promotion) + 1,
            age: age.min(job.signed_age()) - 1,
        });
        if promotion.is_none() && priority == job.priority {
            return false;
        }
        let passes_lane = oldest.is_some_and(|head| queue_of(head) != queue);
        let cases = [
            (passes_lane, Case::PromotedPastLane),
            (job.quota.is_some(), Case::PromotedInQuota),
            (job.quota.is_none(), Case::PromotedInPool),
        ];
        for (has_occurred, case) in cases {
            self.reach_if(has_occurred, case);
        }
        self.reorder(number, priority, promotion);
        true
    }
}
