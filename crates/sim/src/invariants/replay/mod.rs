//! Applies the committed log to a pool of the observer's own, and checks the state after each entry.
//!
//! A node may apply several entries before it reports, and reports no commands. This pool misses
//! nothing. It is also restored from its own snapshot far more often than a node, so an index that a
//! restore rebuilds wrongly makes its digest differ from theirs.

mod children;
mod events;
mod losses;
mod readings;
mod schedules;
mod situations;
mod slots;
mod spending;
mod workflows;

use std::collections::BTreeSet;

use fermata_pool::ClusterState;
use fermata_pool::command::Entry;
use fermata_pool::job::JobNumber;
use fermata_pool::outcome::Applied;
use fermata_pool::snapshot::Restore;
use fermata_replica::format::decode_entry;
use openraft::EntryPayload;

use self::children::Children;
use self::losses::Losses;
use self::readings::Step;
use self::schedules::Schedules;
use self::situations::Situations;
use self::workflows::Workflows;
use crate::disk::Contents;
use crate::variants::Variants;

/// The entries between two runs of [`ClusterState::check_invariants`], which visits the whole state.
const CHECK_ENTRIES: u64 = 20;
/// The entries between two restores.
const RESTORE_ENTRIES: u64 = 100;

#[derive(Debug)]
pub(crate) struct Replay {
    state: ClusterState,
    next_index: u64,
    variants: Variants,
    situations: Situations,
    needs_every_command: bool,
    schedules: Schedules,
    workflows: Workflows,
    children: Children,
    losses: Losses,
    /// The entries that set the time, and so may have moved it back.
    pub(super) time_changes: BTreeSet<u64>,
}

impl Replay {
    pub(super) fn new(needs_every_command: bool) -> Replay {
        Replay {
            state: ClusterState::new(),
            next_index: 0,
            variants: Variants::default(),
            situations: Situations::default(),
            needs_every_command,
            schedules: Schedules::default(),
            workflows: Workflows::default(),
            children: Children::default(),
            losses: Losses::default(),
            time_changes: BTreeSet::new(),
        }
    }

    /// The newest state that any node has reported.
    pub(crate) fn pool(&self) -> &ClusterState {
        &self.state
    }

    /// Describes what the run has not exercised yet.
    pub(crate) fn missing(&self) -> impl Iterator<Item = String> {
        let missing = self.variants.missing().chain(self.situations.missing());
        let missing = missing.chain(self.losses.missing());
        missing.filter(|_| self.needs_every_command)
    }

    /// The violations at the end of a run.
    pub(super) fn check(&self) -> impl Iterator<Item = String> {
        let violations = self.missing().chain(self.schedules.check(&self.state));
        let violations = violations.chain(Workflows::check(&self.state));
        violations.chain(self.children.check())
    }

    pub(crate) fn summary(&self) -> String {
        let accepted = self.variants.accepted();
        let (runs, notifications) = self.schedules.counts();
        format!(
            "  commands: variants {accepted}{} runs {runs} notifications {notifications} workflows {}",
            self.situations,
            self.workflows.successes()
        )
    }

    /// Catches up with a node that has applied its log up to `index`, and compares their digests.
    /// Returns the violations.
    pub(super) fn follow(&mut self, log: &Contents, index: u64, digest: u64) -> Vec<String> {
        let mut violations = Vec::new();
        if index < self.next_index {
            return violations;
        }
        for index in self.next_index..=index {
            if let Err(violation) = self.apply_from(log, index) {
                violations.push(format!("entry {index}: {violation}"));
            }
        }
        self.next_index = index + 1;
        if self.state.digest() != digest {
            violations.push(format!("entry {index}: the replay has another digest"));
        }
        violations
    }

    fn apply_from(&mut self, log: &Contents, index: u64) -> Result<(), String> {
        let stored = log.entries.get(&index).ok_or("purged before its replay")?;
        let EntryPayload::Normal(proposal) = &stored.payload else {
            return Ok(());
        };
        let entry = decode_entry(proposal.bytes()).map_err(|error| error.to_string())?;
        let time_changes = self.state.time_changes();
        let step = Step::apply(&mut self.state, index, &entry);
        if self.state.time_changes() != time_changes {
            self.time_changes.insert(index);
        }
        self.add_commands(&entry, &step.applied);
        self.situations.add(&step, &self.state);
        self.schedules.add(&step, &self.state);
        self.workflows.add(&step, &self.state)?;
        self.children.add(&step, &self.state)?;
        self.losses.add(&entry, &step, &self.state)?;
        slots::check(&step, &self.state)?;
        events::check(&step, &self.state)?;
        spending::check(&step)?;
        for moved in &step.applied.moves {
            if let Some(view) = self.state.job(&moved.job) {
                self.variants
                    .add_stored(self.state.job_attributes(view.number));
            }
        }
        if index.is_multiple_of(CHECK_ENTRIES) {
            // Some jobs get an attribute after their end.
            for number in 0..=self.state.last_job_number().0 {
                let attributes = self.state.job_attributes(JobNumber(number));
                self.variants.add_stored(attributes);
            }
            self.state.check_invariants()?;
        }
        if index.is_multiple_of(RESTORE_ENTRIES) {
            self.state = restored(&mut self.state)?;
        }
        Ok(())
    }

    fn add_commands(&mut self, entry: &Entry, applied: &Applied) {
        for (command, is_accepted) in readings::results(entry, applied) {
            self.variants.add_command(command, is_accepted);
        }
    }
}

fn restored(state: &mut ClusterState) -> Result<ClusterState, String> {
    state.begin_walk().map_err(|error| error.to_string())?;
    let (mut restore, mut result) = (Restore::default(), Ok(()));
    while state.walk(usize::MAX, &mut |row| {
        if result.is_ok() {
            result = restore.push(row.clone());
        }
    }) {}
    let restored = result.and_then(|()| restore.finish());
    restored.map_err(|error| error.to_string())
}
