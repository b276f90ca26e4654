//! Each child of a successful attempt gets one job in each round until it succeeds, and its parent ends once, after
//! them and with exact counts (S240–S243).
//!
//! The tally comes from the commands and the jobs' changes of status, and not from the pool's records of children.

use std::collections::{BTreeMap, BTreeSet};

use fermata_pool::ClusterState;
use fermata_pool::attribute::find_attribute;
use fermata_pool::children::{ChildCounts, FanOutId};
use fermata_pool::command::Command;
use fermata_pool::job::JobNumber;
use fermata_pool::outcome::{JobStatus, Move};

use super::readings::Step;
use crate::commands::children::{PARENT, SUMMARY};

const SUCCESS: JobStatus = JobStatus::Complete { code: 0 };

#[derive(Debug, Default)]
pub(super) struct Children {
    tallies: BTreeMap<FanOutId, Tally>,
    /// The parents that wait for their children.
    waiting: BTreeMap<JobNumber, FanOutId>,
    /// The parents and children that have ended.
    ended: BTreeSet<JobNumber>,
}

#[derive(Debug, Default)]
struct Tally {
    total: u32,
    has_attempt_succeeded: bool,
    /// The jobs of the current round, by position.
    jobs: BTreeMap<u32, JobNumber>,
    /// The positions that were cancelled singly in the current round.
    cancelled: BTreeSet<u32>,
    /// The positions that have succeeded in any round.
    succeeded: BTreeSet<u32>,
}

impl Children {
    pub(super) fn add(&mut self, step: &Step, state: &ClusterState) -> Result<(), String> {
        for command in &step.commands {
            self.add_command(command, state);
        }
        for moved in &step.applied.moves {
            let result = self.add_move(moved, state);
            result.map_err(|fault| format!("{} {fault}", moved.job))?;
        }
        Ok(())
    }

    /// The violation at the end of a run.
    pub(super) fn check(&self) -> Option<String> {
        let parent = self.waiting.keys().next()?;
        Some(format!("{parent:?} still waits for its children"))
    }

    fn add_command(&mut self, command: &Command, state: &ClusterState) -> Option<()> {
        let id = |job, attempt| {
            let job = state.job(job)?.number;
            Some(FanOutId { job, attempt })
        };
        match command {
            Command::Spawn(spawn) => {
                let id = id(&spawn.job, spawn.attempt)?;
                let tally = self.tallies.entry(id).or_default();
                tally.total = tally.total.max(spawn.offset + spawn.children.len() as u32);
            }
            Command::Completed {
                job, attempt, code, ..
            } => {
                self.tallies
                    .get_mut(&id(job, *attempt)?)?
                    .has_attempt_succeeded |= *code == 0;
            }
            Command::CancelChild(child) => {
                let tally = self.tallies.get_mut(&child.fan_out)?;
                tally.cancelled.insert(child.position);
            }
            _ => {}
        }
        Some(())
    }

    fn add_move(&mut self, moved: &Move, state: &ClusterState) -> Result<(), &'static str> {
        let Some(view) = state.job(&moved.job) else {
            return Ok(());
        };
        let (job, event) = (view.number, view.spec.event.as_deref());
        if self.ended.contains(&job) {
            return Err("changes after its end");
        }
        if let Some(child) = find_attribute!(state.job_attributes(job), Child) {
            let is_awaited = self.waiting.values().any(|id| *id == child.fan_out);
            let tally = self.tallies.get_mut(&child.fan_out).filter(|_| is_awaited);
            let tally = tally.ok_or("is a child for which no parent waits")?;
            let first = *tally.jobs.entry(child.position).or_insert(job);
            if first != job || tally.succeeded.contains(&child.position) {
                return Err("repeats a child that has a job or has succeeded");
            }
            if moved.status == SUCCESS {
                if tally.cancelled.contains(&child.position) {
                    return Err("runs after it was cancelled");
                }
                tally.succeeded.insert(child.position);
            }
            self.ended.extend(moved.status.is_final().then_some(job));
        } else if event == Some(PARENT) {
            match moved.status {
                JobStatus::Active {
                    attempt,
                    worker: None,
                } => self.begin_round(job, attempt, state)?,
                _ if moved.status.is_final() => self.end_parent(job, &moved.status, state)?,
                _ => {}
            }
        } else if event == Some(SUMMARY) {
            let run_of = |job| state.step_id(job).map(|step| step.run);
            if self.waiting.keys().any(|it| run_of(*it) == run_of(job)) {
                return Err("runs before the children of the previous step have ended");
            }
        }
        Ok(())
    }

    fn begin_round(
        &mut self,
        job: JobNumber,
        attempt: u32,
        state: &ClusterState,
    ) -> Result<(), &'static str> {
        let taken_over = find_attribute!(state.job_attributes(job), FanOut).copied();
        let id = taken_over.unwrap_or(FanOutId { job, attempt });
        let tally = self.tallies.get_mut(&id);
        let tally = tally.filter(|tally| tally.has_attempt_succeeded);
        let tally = tally.ok_or("waits for the children of an attempt that did not succeed")?;
        // A cancellation reports the same status again.
        if self.waiting.insert(job, id).is_none() {
            tally.jobs.clear();
            tally.cancelled.clear();
        }
        Ok(())
    }

    fn end_parent(
        &mut self,
        job: JobNumber,
        status: &JobStatus,
        state: &ClusterState,
    ) -> Result<(), &'static str> {
        self.ended.insert(job);
        let Some(tally) = self.waiting.remove(&job).map(|id| &self.tallies[&id]) else {
            return match *status {
                SUCCESS => Err("succeeds without its children"),
                _ => Ok(()),
            };
        };
        // A cancellation ends the children that have no job yet.
        let is_cancelled = matches!(status, JobStatus::Aborted { .. });
        let has_ended = |position| match tally.jobs.get(&position) {
            Some(child) => self.ended.contains(child),
            None => {
                is_cancelled
                    || tally.cancelled.contains(&position)
                    || tally.succeeded.contains(&position)
            }
        };
        if !(0..tally.total).all(has_ended) {
            return Err("ends before its children");
        }
        let succeeded = tally.succeeded.len() as u32;
        let counts = ChildCounts {
            total: tally.total,
            succeeded,
            failed: tally.total - succeeded,
        };
        if state.child_counts(job) != Some(counts) {
            return Err("has other counts than the tally");
        }
        if !is_cancelled && (*status == SUCCESS) != (counts.failed == 0) {
            return Err("has a result that differs from its children's");
        }
        Ok(())
    }
}
