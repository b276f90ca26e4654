//! The jobs whose last attempt was lost with its worker (S231).
//!
//! Any job of a worker that dies may be the cause. If their next attempts met again, all would fail for good.

use alloc::string::String;

use crate::collections::sorted::SortedSet;
use crate::model::job::{JobNumber, Suspect, WorkerNumber};
use crate::parts::jobs::Jobs;

/// After one loss, the machine is a likelier cause than a job, so the next attempts are barely slowed.
const WAIT_AFTER_ONE_LOSS_S: u64 = 15;
const WAIT_AFTER_MORE_LOSSES_S: u64 = 3600;

/// The starting and active suspects.
pub(super) type RunningSuspects = SortedSet<(WorkerNumber, JobNumber)>;

impl Jobs {
    pub(super) fn suspect(&self, number: JobNumber) -> Option<Suspect> {
        let is_used = self.tables.suspects.len() > 0;
        is_used.then(|| self.tables.suspects.get(&number).copied())?
    }

    /// Whether the job is a suspect whose current or next wait for a worker keeps it from other suspects.
    pub(crate) fn waits_as_suspect(&self, number: JobNumber) -> bool {
        self.suspect(number).is_some_and(|it| !it.has_waited)
    }

    /// The length of a suspect's wait.
    pub(super) fn suspect_wait_s(&self, number: JobNumber) -> Option<u64> {
        let suspect = self.suspect(number).filter(|it| !it.has_waited)?;
        Some(if suspect.losses > 1 {
            WAIT_AFTER_MORE_LOSSES_S
        } else {
            WAIT_AFTER_ONE_LOSS_S
        })
    }

    /// The workers that run a suspect, each once.
    pub(crate) fn workers_with_suspects(&self) -> impl Iterator<Item = WorkerNumber> {
        let after = |worker: &WorkerNumber| {
            let mut rest = self
                .running_suspects
                .range((*worker, JobNumber(u64::MAX))..);
            rest.next().map(|it| it.0)
        };
        core::iter::successors(self.running_suspects.first().map(|it| it.0), after)
    }

    /// Records that an attempt was lost, and that its job will run again. Any earlier wait is over.
    pub(crate) fn count_loss(&mut self, number: JobNumber) {
        self.forget_worker_wait(number);
        let earlier = self.suspect(number).map_or(0, |it| it.losses);
        let suspect = Suspect {
            losses: earlier.saturating_add(1),
            has_waited: false,
        };
        self.tables.suspects.insert(number, suspect);
    }

    /// Drops the row of a job that has ended, or whose attempt has failed in another way.
    pub(crate) fn forget_losses(&mut self, number: JobNumber) {
        if self.suspect(number).is_some() {
            self.tables.suspects.remove(&number);
        }
    }

    /// The job must not be among the waiters, whose groups depend on this.
    pub(super) fn end_suspect_wait(&mut self, number: JobNumber) {
        if let Some(mut suspect) = self.suspect(number) {
            suspect.has_waited = true;
            self.tables.suspects.insert(number, suspect);
        }
    }

    /// Keeps the index when an attempt starts or is released.
    pub(super) fn track_suspect(
        &mut self,
        number: JobNumber,
        worker: Option<WorkerNumber>,
        is_running: bool,
    ) {
        if let Some(worker) = self.suspect(number).and(worker) {
            self.running_suspects.toggle((worker, number), is_running);
        }
    }

    pub(super) fn derive_running_suspects(&self) -> RunningSuspects {
        let entry = |number: JobNumber| Some((self.get(number)?.current()?.worker?, number));
        let suspects = self.tables.suspects.iter();
        suspects.filter_map(|(number, _)| entry(*number)).collect()
    }

    pub(super) fn check_suspects(&self) -> Result<(), String> {
        let derived = self.derive_running_suspects();
        if self.running_suspects.iter().eq(derived.iter()) {
            Ok(())
        } else {
            Err("the running suspects do not match their index".into())
        }
    }
}
