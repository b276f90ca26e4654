//! What earlier attempts mean for a job's next ones, and the link from a job to its rerun.

use alloc::collections::BTreeSet;
use alloc::sync::Arc;
use alloc::vec::Vec;

use crate::model::attribute::{Attribute, find_attribute};
use crate::model::job::{
    FAILED_WORKERS_MAX, INTERRUPTIONS_MAX, JobNumber, LOSSES_MAX, Note, PastAttempts, State,
    UNSUPPORTED_MAX,
};
use crate::model::quota::THROTTLES_MAX;
use crate::model::task::ProgramId;
use crate::model::time::Instant;
use crate::parts::jobs::Jobs;

impl Jobs {
    /// How often a job was requeued because the vendor refused it (S67).
    pub(crate) fn throttles(&self, job: JobNumber) -> u32 {
        self.tables.throttles.get(&job).copied().unwrap_or(0)
    }

    /// Makes the attempt of an active job its last, and logs why.
    pub(crate) fn forbid_retry(&mut self, number: JobNumber, note: Note, now: Instant) {
        let state = self.get(number).map(|job| &job.state);
        if matches!(state, Some(State::Active(_))) && !self.has_declined_retry(number) {
            self.add_attribute(number, Attribute::NoRetry);
            self.log(number, note, now);
        }
    }

    pub(crate) fn has_declined_retry(&self, number: JobNumber) -> bool {
        self.attributes(number).contains(&Attribute::NoRetry)
    }

    /// Whether the job was replaced, or its executor has declined a retry (S186, S188).
    pub(crate) fn is_last_attempt(&self, number: JobNumber) -> bool {
        self.is_replaced(number) || self.has_declined_retry(number)
    }

    pub(crate) fn has_retries_left(&self, number: JobNumber) -> bool {
        self.get(number).is_some_and(|job| {
            let retry = self.interned(job).rules.retry;
            retry.is_some_and(|it| job.retries < it.amount)
        })
    }

    /// Counts a requeue after a refusal by the vendor. Returns false if the job has had its last.
    pub(crate) fn count_throttle(&mut self, number: JobNumber) -> bool {
        let throttles = self.throttles(number);
        if throttles < THROTTLES_MAX {
            self.tables.throttles.insert(number, throttles + 1);
        }
        throttles < THROTTLES_MAX
    }

    /// Counts a requeue after an interruption. Returns false if the job has had its last.
    pub(crate) fn count_interruption(&mut self, number: JobNumber) -> bool {
        let mut past = self.past_attempts_of(number).cloned().unwrap_or_default();
        let may_requeue = past.interruptions < INTERRUPTIONS_MAX;
        if may_requeue {
            past.interruptions += 1;
            self.tables.past_attempts.insert(number, past);
        }
        may_requeue
    }

    /// Counts a requeue after the loss of a worker. Returns false if the job has had its last.
    pub(crate) fn count_requeued_loss(&mut self, number: JobNumber) -> bool {
        match find_attribute!(self.attributes(number), Losses).copied() {
            None => self.add_attribute(number, Attribute::Losses(1)),
            Some(LOSSES_MAX..) => return false,
            Some(losses) => self.replace_attribute(number, &Attribute::Losses(losses + 1)),
        }
        self.keep_past_attempts(number);
        true
    }

    /// The program of each worker that has returned the job because its code cannot run it (S252).
    pub(crate) fn unsupported_by(&self, number: JobNumber) -> &[ProgramId] {
        find_attribute!(self.attributes(number), UnsupportedBy).map_or(&[], |list| list)
    }

    /// The same programs, each once and sorted.
    pub(crate) fn avoided_programs(&self, number: JobNumber) -> BTreeSet<ProgramId> {
        self.unsupported_by(number).iter().copied().collect()
    }

    /// Counts such a return, which ends any earlier wait for a worker. Returns false if the job has had its last.
    pub(crate) fn count_unsupported(&mut self, number: JobNumber, program: ProgramId) -> bool {
        let earlier = self.unsupported_by(number);
        let programs = Attribute::UnsupportedBy([earlier, &[program]].concat().into());
        match earlier.len() {
            0 => self.add_attribute(number, programs),
            UNSUPPORTED_MAX.. => return false,
            _ => self.replace_attribute(number, &programs),
        }
        self.forget_worker_wait(number);
        self.keep_past_attempts(number);
        true
    }

    /// The choice of a worker avoids none for a job without this row.
    pub(crate) fn keep_past_attempts(&mut self, number: JobNumber) {
        let past = self.past_attempts_of(number).cloned().unwrap_or_default();
        self.tables.past_attempts.insert(number, past);
    }

    /// Remembers a worker on which the job failed, so that its retry can prefer another.
    pub(crate) fn add_failed_worker(&mut self, number: JobNumber, worker: &Arc<str>) {
        let mut past = self.past_attempts_of(number).cloned().unwrap_or_default();
        past.failed_on.retain(|other| other != worker);
        if past.failed_on.len() == FAILED_WORKERS_MAX {
            past.failed_on.remove(0);
        }
        past.failed_on.push(Arc::clone(worker));
        self.tables.past_attempts.insert(number, past);
    }

    pub(crate) fn past_attempts_of(&self, number: JobNumber) -> Option<&PastAttempts> {
        let is_used = self.tables.past_attempts.len() > 0;
        is_used.then(|| self.tables.past_attempts.get(&number))?
    }

    /// Drops the row of a job that has ended.
    pub(super) fn forget_past_attempts(&mut self, number: JobNumber) {
        if self.past_attempts_of(number).is_some() {
            self.tables.past_attempts.remove(&number);
        }
    }

    pub(crate) fn link_to_rerun(&mut self, original: JobNumber, rerun: JobNumber) {
        // Admission may abort the rerun despite the earlier check, because it first gives the job's
        // settings to windows that only takes had used (S89).
        if let Some(link) = self.link_to(rerun).filter(|_| self.is_unfinished(rerun)) {
            self.add_attribute(original, Attribute::RetriedAs(link));
            self.inherit_steps(original, rerun);
        }
    }

    /// Gives the job's attribute of the same variant a new value of the same size.
    pub(crate) fn replace_attribute(&mut self, number: JobNumber, new: &Attribute) {
        let is_same =
            |old: &Attribute| core::mem::discriminant(old) == core::mem::discriminant(new);
        let attributes = self.attributes(number).iter();
        let attributes = attributes.map(|old| if is_same(old) { new } else { old });
        let attributes = Vec::from_iter(attributes.cloned());
        self.tables.job_attributes.insert(number, attributes.into());
    }

    pub(crate) fn add_attribute(&mut self, number: JobNumber, attribute: Attribute) {
        let mut attributes = self.attributes(number).to_vec();
        attributes.push(attribute);
        self.uncount_and_unlist(number);
        self.tables.job_attributes.insert(number, attributes.into());
        self.count_and_list(number);
    }
}
