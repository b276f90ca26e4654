//! The model's joins, replacements and promotions (S101, S186, S187, S189–S191).

use fermata_pool::attribute::{Attribute, find_attribute};
use fermata_pool::command::JobRequest;
use fermata_pool::outcome::Reason;
use fermata_pool::quota::JobOptions;
use fermata_pool::time::Instant;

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
        own.or(waiting.first().filter(|_| !self.has_format(8)))
            .map(|job| job.number)
    }

    /// Records a submission that joins a job, which takes its priority and time if they are more urgent.
    pub(crate) fn join(&mut self, request: &JobRequest, plan: Plan, joined: Number) {
        let (row, priority) = (self.jobs().len(), plan.priority);
        self.free_id(&request.id);
        self.facts.push(Fact::Submitted {
            job: row,
            request: Box::new(request.clone()),
            plan: Box::new(plan),
        });
        self.facts.push(Fact::Joined { row, joined });
        let job = self.job(joined);
        let wanted = self.now().plus_s(request.delay_s.unwrap_or(0));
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

    /// If a submission replaces waiting jobs, when the first submission was made that they kept from running.
    pub(crate) fn wait_to_continue(
        &self,
        request: &JobRequest,
        options: &JobOptions,
        attributes: &[Attribute],
    ) -> Option<Instant> {
        if !attributes.contains(&Attribute::Replace) || !self.has_format(7) {
            return None;
        }
        let key = find_attribute!(attributes, DedupKey);
        let mut jobs = self.jobs();
        jobs.retain(|old| {
            let has_key = find_attribute!(&old.plan.attributes, DedupKey) == key;
            let is_same_work =
                old.plan.event == request.event && old.plan.options.tenant == options.tenant;
            has_key && is_same_work && !old.is_running() && !old.is_final()
        });
        let since = |old: &Job<'_>| {
            if old.retries == 0 {
                old.waiting_since
            } else {
                self.now()
            }
        };
        jobs.iter().map(since).min()
    }

    pub(crate) fn with_bounded_delay(
        &self,
        request: &JobRequest,
        attributes: &[Attribute],
        since: Option<Instant>,
    ) -> JobRequest {
        let mut request = request.clone();
        if let Some((since, max_s)) = since.zip(find_attribute!(attributes, DelayMax)) {
            let is_in_time = |delay_s: &u64| self.now().plus_s(*delay_s) <= since.plus_s(*max_s);
            request.delay_s = (0..=request.delay_s.unwrap_or(0)).rfind(is_in_time);
        }
        request
    }

    /// Admits or delays a new job, and lets it replace others.
    pub(crate) fn arrive(&mut self, job: Number, delay_s: u64, since: Option<Instant>) {
        let is_shortened = delay_s < self.job(job).request.delay_s.unwrap_or(0);
        self.reach_if(is_shortened, Case::DelayShortened);
        self.facts.extend(since.map(|since| Fact::Continues {
            job,
            since,
            delay_s,
        }));
        if delay_s > 0 {
            let due = self.now().plus_s(delay_s);
            self.push(Fact::Delayed { job, due });
        } else if let Some(old) = self.claim_place(job) {
            self.take_place(old, job);
        } else {
            self.consider_new(job);
        }
        self.replace_duplicates(job);
    }

    /// Lets a new job wait whatever its limits say, if it replaces one that is queued in its pool.
    /// Returns the one whose place it takes.
    fn claim_place(&mut self, new: Number) -> Option<Number> {
        let job = self.job(new);
        if job.limits.is_none() || job.plan.queue_timeout_s == Some(0) {
            return None;
        }
        let (pool, mut queued) = (job_spec::pool_of(&job), self.replaced_by(new));
        queued.retain(|old| old.in_queue && job_spec::pool_of(old) == pool);
        let exempted = (!queued.is_empty()).then_some(Fact::Exempted(new));
        queued.retain(|old| old.priority == job.priority && self.has_format(7));
        let old = queued
            .iter()
            .min_by_key(|old| old.order())
            .map(|old| old.number);
        self.facts.extend(exempted);
        old
    }

    fn take_place(&mut self, old: Number, new: Number) {
        if queue_of(&self.job(old)) != queue_of(&self.job(new)) {
            self.push(Fact::Dequeued(old));
            self.facts.push(Fact::Inherited { old, new });
            return self.push(Fact::Queued(new));
        }
        let is_managed_head = |model: &Model, job| {
            model
                .heads()
                .iter()
                .any(|it| it.job == job && it.is_managed)
        };
        let was_managed = is_managed_head(self, old);
        let fits_differently = self.waits_for(old).is_some_and(|gate| {
            self.is_oversized(&self.job(old), &gate) != self.is_oversized(&self.job(new), &gate)
        });
        let changes_line = self.holds().iter().any(|(head, gate)| {
            head.job == old && !self.has_same_count_class(&self.job(old), &self.job(new), gate)
        });
        let fits_differently = fits_differently || changes_line;
        // What happened to the old job since it was queued has now happened to the new one.
        for fact in self.facts.iter_mut().rev() {
            match fact {
                Fact::Queued(job) | Fact::Requeued { job, .. } if *job == old => break,
                Fact::Blocked(job, _)
                | Fact::Cleared(job, _)
                | Fact::Due(job)
                | Fact::Deposed(job)
                    if *job == old =>
                {
                    *job = new;
                }
                Fact::Placed(placement) if placement.job == old => placement.job = new,
                _ => {}
            }
        }
        self.push(Fact::Inherited { old, new });
        let is_managed = is_managed_head(self, new);
        if !was_managed || !is_managed || fits_differently {
            self.facts.push(Fact::Due(new));
        }
        self.facts
            .extend((was_managed && !is_managed).then_some(Fact::Deposed(new)));
        self.reach_if(was_managed, Case::ReplacedManagedHead);
    }

    fn replace_duplicates(&mut self, new: Number) {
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
            self.facts.push(Fact::WorkerWaitEnded(number));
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
        let oldest = heads.into_iter().min_by_key(|it| it.seniority());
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
