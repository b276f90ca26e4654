//! Evicts the finished jobs that have expired, or must make room (S47, S57, S98, S122).

use alloc::string::String;
use alloc::vec::Vec;
use core::iter::successors;

use crate::collections::digest::hash_of;
use crate::collections::violations::Required;
use crate::model::command::Executor;
use crate::model::eviction::{Eviction, EvictionCause};
use crate::model::job::{JobNumber, SpecNumber, State};
use crate::model::memory::{GRACE_BYTES_MAX, GRACE_S};
use crate::model::retention::{RetentionClass, SWEPT_PER_ENTRY_MAX, Tier};
use crate::parts::jobs::Jobs;
use crate::parts::jobs::index::finished::{Ending, Finished};
use crate::parts::jobs::index::sizes::{Footprint, Sizes};
use crate::parts::jobs::index::sources::{FinishedJob, Name, Sources};
use crate::schema::header::Header;

/// Cancelled, rejected and skipped jobs are evicted before failures once they exceed one in this many
/// finished jobs (S98).
const DROPPED_SHARE: usize = 10;

impl Jobs {
    /// Whether the finished jobs are too many or too large.
    pub(crate) fn needs_room(&self, header: &Header) -> bool {
        self.next_victim(header).is_some()
    }

    /// The finished job to evict if there are too many, or they are too large.
    fn next_victim(&self, header: &Header) -> Option<(EvictionCause, Ending)> {
        let victim = |cause| Some((cause, self.victim_for(cause, header)?));
        if self.finished.all.jobs.len() as u64 > u64::from(header.settings.finished_max) {
            return victim(EvictionCause::FinishedMax);
        }
        let features = header.features();
        let budget = self.budget_for_jobs(features)?;
        // A partial copy does not know which job is the oldest.
        if self.omitted_params.is_some() || self.all_bytes(features) <= budget {
            return None;
        }
        let Sizes {
            all, unfinished, ..
        } = &self.sizes;
        victim(EvictionCause::MemoryBudget).filter(|(_, job)| {
            is_past_grace(*job, header) || all.bytes > unfinished.bytes + GRACE_BYTES_MAX
        })
    }

    fn victim_for(&self, cause: EvictionCause, header: &Header) -> Option<Ending> {
        let (features, all) = (header.features(), &self.finished.all);
        if !features.evicts_by_group() {
            return victim_among(&all.jobs, header);
        }
        let group = self.finished.largest_group(cause)?;
        if !features.retains_jobs_for_a_day() {
            return victim_among(&group.jobs, header);
        }
        let largest = || successors(Some(group), |source| source.largest_part(cause));
        // Yesterday's jobs should cost nobody an ID, except whoever has filled the memory.
        let is_for_memory = cause == EvictionCause::MemoryBudget;
        let majority = largest().take_while(|it| is_for_memory && it.bytes * 2 > all.bytes);
        self.oldest_surplus(&majority.last().unwrap_or(all).jobs, header)
            .or_else(|| victim_among(&largest().last()?.jobs, header))
    }

    /// Evicts finished jobs that exceed the age, count or size limit (S47, S57). The work is
    /// bounded, so a large reduction of a limit takes several entries.
    pub(crate) fn evict_finished(&mut self, header: &Header) {
        for _ in 0..SWEPT_PER_ENTRY_MAX {
            if let Some((at, number)) = self.first_to_expire(header)
                && at <= header.now()
            {
                self.evict(number);
            } else if let Some((cause, (_, number))) = self.next_victim(header) {
                self.report_eviction(number, cause);
                self.evict(number);
            } else {
                break;
            }
        }
    }

    fn report_eviction(&mut self, number: JobNumber, cause: EvictionCause) {
        let interned = self.get(number).and_then(|job| self.interner.get(job.spec));
        let quota = interned.and_then(|it| it.group.quota.clone());
        let [event, owner, tenant] = self.source_names(number);
        self.evictions.push(Eviction {
            cause,
            quota,
            event,
            owner,
            tenant,
        });
    }

    /// The jobs that were evicted before their time since the last call.
    pub(crate) fn take_evictions(&mut self) -> Vec<Eviction> {
        core::mem::take(&mut self.evictions)
    }

    fn source_names(&self, number: JobNumber) -> [Name; 3] {
        let tenant = self.job_options(number).tenant.as_ref();
        [self.event_of(number), self.owner(number), tenant].map(Option::<&_>::cloned)
    }

    /// Adds a job to the index of finished jobs, or removes it. One that is unfinished or held is ignored.
    pub(super) fn index_finished(&mut self, number: JobNumber, footprint: &Footprint, is_in: bool) {
        if footprint.is_finished {
            let mut index = core::mem::take(&mut self.finished);
            if let Some(job) = self.finished_job(number, footprint) {
                index.toggle(&job, is_in);
            }
            self.finished = index;
        }
    }

    /// Updates the index after a finished job has left the class `from`.
    pub(super) fn reclassify_finished(&mut self, number: JobNumber, from: RetentionClass) {
        let mut index = core::mem::take(&mut self.finished);
        if let Some(footprint) = self.footprint(number).filter(|it| it.is_finished)
            && let Some(job) = self.finished_job(number, &footprint)
            && job.class != from
        {
            index.reclassify(&job, from);
        }
        self.finished = index;
    }

    /// `None` if the job does not belong in the index.
    fn finished_job<'a>(
        &'a self,
        number: JobNumber,
        footprint: &'a Footprint,
    ) -> Option<FinishedJob<'a>> {
        let job = self.get(number).filter(|_| !self.is_pinned(number))?;
        let State::Ended(end) = &job.state else {
            return None;
        };
        let interned = self.interner.get(job.spec).required()?;
        // Permits come at a high rate and have no values, so their group is not divided.
        let is_divided = interned.spec.executor != Executor::Caller;
        Some(FinishedJob {
            class: self.retention_class(number, job),
            ending: (end.at, number),
            group: &interned.group,
            names: is_divided.then(|| self.source_names(number)),
            footprint,
        })
    }

    pub(super) fn check_finished(&self) -> Result<(), String> {
        let mut index = Sources::default();
        for (number, _) in self.iter().filter(|(it, _)| !self.is_unfinished(*it)) {
            if let Some(footprint) = self.footprint(number)
                && let Some(job) = self.finished_job(number, &footprint)
            {
                index.toggle(&job, true);
            }
        }
        ((index == self.finished).then_some(()))
            .ok_or_else(|| "the finished jobs do not match their index".into())
    }

    /// Removes a finished job.
    pub(crate) fn evict(&mut self, number: JobNumber) {
        self.uncount_and_unlist(number);
        if self.tables.kept.remove(&number).is_some() {
            self.release_steps(number);
        }
        self.forget_last_replacement(number);
        self.remove_params(number);
        self.remove_values(number);
        self.discard_fan_out(number);
        self.tables.job_origins.remove(&number);
        self.tables.job_options.remove(&number);
        self.tables.job_attributes.remove(&number);
        self.tables.throttles.remove(&number);
        self.tables.runs.remove(&number);
        let Some(job) = self.tables.jobs.remove(&number).required() else {
            return;
        };
        self.job_ids.remove(hash_of(&*job.id), number.0);
        self.release_spec(job.spec);
    }

    /// Drops a reference to a job spec, and deletes the spec if it was the last.
    pub(super) fn release_spec(&mut self, spec: SpecNumber) {
        if self.interner.release(spec) {
            self.tables.specs.remove(&spec);
        }
    }
}

/// The job that goes first among those of one source (S98).
fn victim_among(finished: &Finished, header: &Header) -> Option<Ending> {
    if !header.features().retains_failures() {
        return finished.oldest(&Tier::ALL);
    }
    let is_majority = |tiers: &[Tier]| finished.count(tiers) * 2 > finished.len();
    let short_lived: &[Tier] = &[Tier::Ordinary, Tier::Success, Tier::Dropped];
    let long_lived: &[Tier] = &[Tier::Result, Tier::ChosenId];
    let mut order = [short_lived, long_lived];
    // The results of thousands of events would otherwise cut every other job's retention to a minute.
    if is_majority(long_lived) {
        order.reverse();
    }
    let others = || order.into_iter().filter_map(|tiers| finished.oldest(tiers));
    if let Some(other) = others().find(|it| is_past_grace(*it, header)) {
        return Some(other);
    }
    let Some(failure) = finished.oldest(&[Tier::Failure]) else {
        return others().min();
    };
    if finished.count(&[Tier::Dropped]) > finished.len() / DROPPED_SHARE + 1 {
        finished.oldest(&[Tier::Dropped])
    } else if is_past_grace(failure, header) || is_majority(&[Tier::Failure]) {
        Some(failure)
    } else {
        others().min()
    }
}

/// Whether a job ended long enough ago that its submitter has read the result.
fn is_past_grace((ended, _): Ending, header: &Header) -> bool {
    ended.plus_s(GRACE_S) <= header.now()
}
