//! A job that must not run twice never does, and no other is failed by one or two lost workers (S248).
//!
//! What the workers and jobs have said is taken from the log, not from the state.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use fermata_pool::ClusterState;
use fermata_pool::attribute::Attribute;
use fermata_pool::command::{Command, Entry, Holder};
use fermata_pool::format::LOST_JOBS;
use fermata_pool::job_spec::Rules;
use fermata_pool::outcome::{JobStatus, Reason};

use super::readings::{self, Step};

#[derive(Debug, Default)]
pub(super) struct Losses {
    /// The incarnation of each worker that has asked for requeues since it was last lost.
    requeuing: BTreeMap<Box<str>, Box<str>>,
    /// The jobs that have declined a retry, and whether they were active before. A starting one declines in vain.
    declined: BTreeMap<Box<str>, bool>,
    /// The worker of each active job.
    active: BTreeMap<Arc<str>, Arc<str>>,
    losses: BTreeMap<Arc<str>, u32>,
    requeued: u64,
    ended: u64,
}

impl Losses {
    pub(super) fn add(
        &mut self,
        entry: &Entry,
        step: &Step,
        state: &ClusterState,
    ) -> Result<(), String> {
        // A move does not say which command caused it, so a request of this entry may have come before or after it.
        let requeuing_before = self.requeuing.clone();
        let mut asking = BTreeSet::new();
        for (command, _) in readings::results(entry, &step.applied).filter(|it| it.1) {
            if let Some(holder) = self.add_command(command) {
                asking.insert(&*holder.worker);
            }
        }
        for moved in &step.applied.moves {
            if let JobStatus::Active {
                worker: Some(worker),
                ..
            } = &moved.status
            {
                self.active
                    .insert(Arc::clone(&moved.job), Arc::clone(worker));
                continue;
            }
            let Some(worker) = self.active.remove(&moved.job) else {
                continue;
            };
            let is_reported = step.commands.iter().any(|command| {
                matches!(command, Command::Completed { job, .. } | Command::AttemptUnreceived { job, .. }
                    if **job == *moved.job)
            });
            let Some(view) = state.job(&moved.job).filter(|_| !is_reported) else {
                continue;
            };
            let retries = Rules::of(&view.spec.limits).retry.map(|it| it.amount);
            let requeues = requeuing_before.contains_key(&*worker);
            let declined = self.declined.get(&*moved.job).copied();
            let forbids = retries == Some(0) || declined == Some(true);
            let runs_once =
                forbids || (retries.is_none() && !requeues && !asking.contains(&*worker));
            let losses = self.losses.entry(Arc::clone(&moved.job)).or_default();
            *losses += 1;
            let reason = Reason::WorkerLost;
            let has_failed = moved.status == JobStatus::Aborted { reason };
            if runs_once && !moved.status.is_final() {
                return Err(format!(
                    "{} must not run twice, but was requeued",
                    moved.job
                ));
            }
            let may_fail = forbids || declined.is_some() || !requeues || *losses > 2;
            if has_failed && !may_fail && state.format() >= LOST_JOBS {
                return Err(format!("{} was failed by a lost worker", moved.job));
            }
            self.requeued += u64::from(!moved.status.is_final());
            self.ended += u64::from(has_failed && forbids);
        }
        Ok(())
    }

    /// Returns the worker, if the command asks for requeues.
    fn add_command<'a>(&mut self, command: &'a Command) -> Option<&'a Holder> {
        let holder = match command {
            Command::RequeueIfLost(holder) => holder,
            Command::With {
                command,
                attributes,
            } => match &**command {
                Command::WorkerDraining(holder)
                    if attributes.contains(&Attribute::RequeueIfLost) =>
                {
                    holder
                }
                _ => return None,
            },
            Command::DeclineRetry { job, .. } => {
                *self.declined.entry(job.clone()).or_default() |= self.active.contains_key(&**job);
                return None;
            }
            Command::WorkerSeen(holder)
                if self.requeuing.get(&holder.worker) == Some(&holder.incarnation) =>
            {
                return None;
            }
            Command::WorkerSeen(holder) | Command::WorkerLost(holder) => {
                self.requeuing.remove(&holder.worker);
                return None;
            }
            _ => return None,
        };
        self.requeuing
            .insert(holder.worker.clone(), holder.incarnation.clone());
        Some(holder)
    }

    /// Describes what the run has not exercised yet.
    pub(super) fn missing(&self) -> impl Iterator<Item = String> {
        let counts = [
            (self.requeued, "was requeued"),
            (self.ended, "was kept from running twice"),
        ];
        let missing = counts.into_iter().filter(|(count, _)| *count == 0);
        missing.map(|(_, what)| format!("no lost job {what}"))
    }
}
