//! Evicts finished jobs (S47, S98).

use crate::collections::digest::hash_of;
use crate::collections::violations::Required;
use crate::model::format::Features;
use crate::model::job::{JobNumber, SpecNumber, State};
use crate::model::limits::{DURATION_S_MAX, within};
use crate::model::memory::{GRACE_BYTES_MAX, GRACE_S};
use crate::model::outcome::{Outcome, Refusal};
use crate::model::retention::{
    CHOSEN_ID_S, FAILED_RETENTION_S_DEFAULT, RetentionClass, SWEPT_PER_ENTRY_MAX, Tier,
};
use crate::model::time::Instant;
use crate::parts::jobs::Jobs;
use crate::parts::jobs::index::finished::Ending;
use crate::parts::jobs::index::sizes::Sizes;
use crate::schema::header::Header;

/// Cancelled, rejected and skipped jobs are evicted before failures once they exceed one in this many
/// finished jobs (S98).
const DROPPED_SHARE: usize = 10;

impl Jobs {
    pub(crate) fn finished_count(&self) -> usize {
        self.finished.len() + self.sizes.held_count as usize
    }

    /// Whether the finished jobs are too many or too large.
    pub(crate) fn needs_room(&self, header: &Header) -> bool {
        self.exceeds_finished_max(header) || self.must_free_memory(header)
    }

    /// How long worker jobs that did not succeed are kept. Formats before 3 have no such setting.
    pub(crate) fn failed_retention_s(&self, features: Features) -> Option<u64> {
        let stored = || self.tables.failed_retention.get(&()).copied();
        features
            .retains_failures()
            .then(|| stored().unwrap_or(FAILED_RETENTION_S_DEFAULT))
    }

    pub(crate) fn set_failed_retention(&mut self, seconds: u64) -> Result<Outcome, Refusal> {
        within("failed_retention_s", seconds, 0, DURATION_S_MAX).map_err(Refusal::Invalid)?;
        self.tables.failed_retention.insert((), seconds);
        Ok(Outcome::Done)
    }

    /// When the next finished job passes its retention. The first entry from then on evicts it.
    pub(crate) fn next_expiry(&self, header: &Header) -> Option<Instant> {
        self.first_to_expire(header).map(|(at, _)| at)
    }

    fn first_to_expire(&self, header: &Header) -> Option<(Instant, JobNumber)> {
        let ordinary_s = u64::from(header.settings.retention_s);
        let expiry = |class: RetentionClass| {
            let jobs = Some(self.finished.class(class)).filter(|jobs| !jobs.is_empty())?;
            let (ended, number) = *jobs.first()?;
            let mut kept_s = match class.tier {
                Tier::Ordinary | Tier::ChosenId => ordinary_s,
                _ => ordinary_s.max(self.failed_retention_s(header.features()).unwrap_or(0)),
            };
            if class.has_chosen_id {
                kept_s = kept_s.max(CHOSEN_ID_S);
            }
            Some((ended, ended.plus_s(kept_s), number))
        };
        let classes = Tier::ALL.into_iter().flat_map(RetentionClass::of_tier);
        let expiries = classes.filter_map(expiry);
        let (ended, at, number) = expiries.min_by_key(|(_, at, number)| (*at, *number))?;
        (ended > Instant::EPOCH).then_some((at, number))
    }

    /// The finished job to evict if there are too many, or they are too large (S98, S122).
    fn next_victim(&self, header: &Header) -> Option<Ending> {
        let finished = if !header.features().evicts_by_group() {
            &self.finished
        } else if self.exceeds_finished_max(header) {
            self.finished_groups
                .get(self.finished_groups.most_numerous()?)?
        } else {
            self.finished_groups.get(self.sizes.finished.largest()?)?
        };
        if !header.features().retains_failures() {
            return finished.oldest(&Tier::ALL);
        }
        let is_majority = |tiers: &[Tier]| finished.count(tiers) * 2 > finished.len();
        let long_lived = &[Tier::Result, Tier::ChosenId];
        let mut order = [&[Tier::Ordinary, Tier::Dropped], long_lived];
        // The results of thousands of events would otherwise cut every other job's retention to a minute.
        if is_majority(long_lived) {
            order.reverse();
        }
        let mut others = order.into_iter().filter_map(|tiers| finished.oldest(tiers));
        if let Some(other) = others.find(|it| is_past_grace(*it, header)) {
            return Some(other);
        }
        let Some(failure) = finished.oldest(&[Tier::Failure]) else {
            return finished.oldest(&Tier::ALL);
        };
        if finished.count(&[Tier::Dropped]) > finished.len() / DROPPED_SHARE + 1 {
            finished.oldest(&[Tier::Dropped])
        } else if is_past_grace(failure, header) || is_majority(&[Tier::Failure]) {
            Some(failure)
        } else {
            finished.oldest(&[Tier::Ordinary, Tier::Dropped, Tier::Result, Tier::ChosenId])
        }
    }

    /// Evicts finished jobs that exceed the age, count or size limit (S47, S57). The work is
    /// bounded, so a large reduction of a limit takes several entries.
    pub(crate) fn evict_finished(&mut self, header: &Header) {
        for _ in 0..SWEPT_PER_ENTRY_MAX {
            let expired = self
                .first_to_expire(header)
                .filter(|(at, _)| *at <= header.now());
            let next =
                expired.or_else(|| self.needs_room(header).then(|| self.next_victim(header))?);
            let Some((_, number)) = next else {
                break;
            };
            self.evict(number);
        }
    }

    /// Adds a job to the indexes of finished jobs, or removes it. One that is unfinished or held is ignored.
    pub(super) fn index_finished(&mut self, number: JobNumber, is_listed: bool) {
        if let Some(job) = self.tables.jobs.get(&number)
            && let State::Ended(end) = &job.state
            && !self.is_pinned(number)
            && let Some(interned) = self.interner.get(job.spec).required()
        {
            let (class, ending) = (self.retention_class(number, job), (end.at, number));
            if is_listed {
                self.finished.insert(class, ending);
                self.finished_groups.insert(&interned.group, class, ending);
            } else {
                self.finished.remove(class, ending);
                self.finished_groups.remove(&interned.group, class, ending);
            }
        }
    }

    /// Removes a finished job.
    pub(crate) fn evict(&mut self, number: JobNumber) {
        self.index_finished(number, false);
        if self.tables.kept.remove(&number).is_some() {
            self.release_steps(number);
        }
        self.uncount_and_unlist(number);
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

    fn exceeds_finished_max(&self, header: &Header) -> bool {
        let finished_max = usize::try_from(header.settings.finished_max);
        finished_max.is_ok_and(|finished_max| self.finished.len() > finished_max)
    }

    /// Whether the budget requires evicting a finished job.
    fn must_free_memory(&self, header: &Header) -> bool {
        let Sizes {
            all, unfinished, ..
        } = &self.sizes;
        // A partial copy does not know which job is the oldest.
        if self.omitted_params.is_some()
            || self
                .budget_for_jobs(header.features())
                .is_none_or(|budget| self.all_bytes(header.features()) <= budget)
        {
            return false;
        }
        self.next_victim(header).is_some_and(|victim| {
            is_past_grace(victim, header) || all.bytes > unfinished.bytes + GRACE_BYTES_MAX
        })
    }

    /// Drops a reference to a job spec, and deletes the spec if it was the last.
    pub(super) fn release_spec(&mut self, spec: SpecNumber) {
        if self.interner.release(spec) {
            self.tables.specs.remove(&spec);
        }
    }
}

/// Whether a job ended long enough ago that its submitter has read the result.
fn is_past_grace((ended, _): Ending, header: &Header) -> bool {
    ended.plus_s(GRACE_S) <= header.now()
}
