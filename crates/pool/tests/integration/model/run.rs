//! Applies entries to the model and the pool, and compares the two.

use super::history::{Fact, Model};
use super::{compare, invariants, predictions};
use fermata_pool::ClusterState;
use fermata_pool::command::{Command, Entry, JobRequest};
use fermata_pool::format::ATTRIBUTES;
use fermata_pool::outcome::JobStatus;
use fermata_pool::snapshot::{Restore, Row};
use std::fmt::Write;
use std::panic::{AssertUnwindSafe, catch_unwind};

/// How often the second pool is restored from a snapshot.
const ENTRIES_PER_SNAPSHOT: usize = 7;

/// A scenario in progress.
pub(crate) struct Run {
    pub(crate) model: Model,
    pub(crate) state: ClusterState,
    /// A replica that catches up through snapshots.
    restored: ClusterState,
    log: Vec<Entry>,
    openings: Vec<(usize, u64)>,
}

impl Run {
    pub(crate) fn new() -> Run {
        Run {
            model: Model::default(),
            state: ClusterState::new(),
            restored: ClusterState::new(),
            log: Vec::new(),
            openings: Vec::new(),
        }
    }

    pub(crate) fn apply(&mut self, entry: Entry) -> Result<(), String> {
        let index = self.log.len() as u64 + 1;
        let dry_run = predictions::dry_run(&self.state, &entry);
        let denial = predictions::denial(&self.state, &entry);
        let responses = self.model.apply(index, &entry);
        // The model takes the commands of format 2 where they exist. From format 3 on, the two pools
        // take turns at receiving those and their equivalents with attributes, and must agree.
        let encoded = encode(&entry, self.state.format());
        let (for_pool, for_restored) = match index % 2 {
            0 => (&entry, &encoded),
            _ => (&encoded, &entry),
        };
        // The pool asserts its own invariants, and such a failure needs the log too.
        let apply = AssertUnwindSafe(|| self.state.apply(index, for_pool));
        let applied = catch_unwind(apply)
            .map_err(|_| format!("the pool panicked at {entry:?}\n{}", self.transcript()))?;
        let predicted = predictions::matches_dry_run(&dry_run, &applied);
        self.restored.apply(index, for_restored);
        self.log.push(entry);
        let digests_match = self.restored.digest() == self.state.digest();
        if self.log.len().is_multiple_of(ENTRIES_PER_SNAPSHOT) {
            self.restored = restore_copy(&mut self.state)?;
        }
        let same_digest = match digests_match {
            true => Ok(()),
            false => Err("the restored pool has a different digest".to_owned()),
        };
        let compared = compare::responses(&responses, &applied.outcomes)
            .and_then(|()| compare::states(&self.model, &self.state))
            .and_then(|()| compare::accounts(&self.model, &mut self.state))
            .and_then(|()| compare::moves(&applied.moves, &self.state))
            .and_then(|()| compare::openings(&mut self.openings, &self.model, &self.state));
        // A pace already holds back jobs in the entry that begins it.
        let compared = compared.or_else(|error| if self.is_paced() { Ok(()) } else { Err(error) });
        predicted
            .and_then(|()| predictions::matches_denial(denial, &applied))
            .and(same_digest)
            .and(compared)
            .map_err(|error| format!("{error}\n{}", self.transcript()))
    }

    /// Whether a long queue has made the pool pace a rate (S135), which the model cannot follow.
    pub(crate) fn is_paced(&mut self) -> bool {
        let mut is_paced = false;
        self.state.begin_walk().expect("no other snapshot");
        let mut note = |row: &Row<'_>| is_paced |= matches!(row, Row::Pace(..));
        while self.state.walk(usize::MAX, &mut note) {}
        is_paced
    }

    /// Checks the pool's predictions.
    pub(crate) fn check_predictions(
        &mut self,
        every: usize,
        calendar: predictions::Calendar<'_>,
    ) -> Result<(), String> {
        let index = self.log.len() as u64;
        let last = self.log.last().and_then(|entry| entry.commands.last());
        let aborted = last.and_then(|command| match command {
            Command::Submit(request) => Some(request).filter(|it| self.has_aborted(it)),
            _ => None,
        });
        let mut result = predictions::rates(&self.model, &self.state, calendar);
        if let Some(request) = aborted {
            let mut retry = || predictions::retry(&mut self.state, index, calendar, request);
            result = result.and_then(|()| retry());
        }
        if self.log.len().is_multiple_of(every) {
            let mut jobs = || predictions::jobs(&self.model, &mut self.state, index, calendar);
            result = result.and_then(|()| jobs());
        }
        result.map_err(|error| format!("{error}\n{}", self.transcript()))
    }

    /// Whether this submission created the last job, and that job was aborted.
    fn has_aborted(&self, request: &JobRequest) -> bool {
        let status = self.state.job_status(&request.id);
        let commands = self.log.iter().flat_map(|entry| &entry.commands);
        // A duplicate creates no job, and the event may have changed since the original.
        let submissions = commands
            .filter(|it| matches!(it, Command::Submit(other) if other.id == request.id))
            .count();
        let jobs = self.model.jobs();
        let made = submissions == 1 && jobs.last().is_some_and(|job| job.request == request);
        made && matches!(status, Some(JobStatus::Aborted { .. }))
    }

    pub(crate) fn end(&self) -> Result<usize, String> {
        invariants::check(&self.model)
            .map_err(|error| format!("{error}\n{}", self.transcript()))?;
        Ok(self.log.iter().map(|entry| entry.commands.len()).sum())
    }

    fn transcript(&self) -> String {
        let mut text = String::from("The log:\n");
        for entry in &self.log {
            let at = entry.stamp.at;
            let _ = writeln!(text, "{at} ({} us) {:?}", at.us(), entry.term);
            for command in &entry.commands {
                let _ = writeln!(text, "    {command:?}");
            }
        }
        text.push_str("The model's facts since the last entry:\n");
        let is_entry = |fact: &Fact| matches!(fact, Fact::Entry { .. });
        let last = self.model.facts.iter().rposition(is_entry).unwrap_or(0);
        for fact in &self.model.facts[last..] {
            let _ = writeln!(text, "    {fact:?}");
        }
        text
    }
}

/// Converts commands to attribute lists from the point where the format supports them.
pub(crate) fn encode(entry: &Entry, mut format: u32) -> Entry {
    let mut encoded = entry.clone();
    for command in &mut encoded.commands {
        if let Command::RaiseFormat { to } = command {
            format = format.max(*to);
        } else if format >= ATTRIBUTES {
            *command = command.clone().for_format(format);
        }
    }
    encoded
}

/// Copies a pool through a snapshot.
pub(crate) fn restore_copy(state: &mut ClusterState) -> Result<ClusterState, String> {
    let mut restore = Restore::default();
    let mut error = None;
    state.begin_walk().map_err(|error| error.to_string())?;
    while state.walk(1_000, &mut |row: &Row<'_>| {
        error = error.or(restore.push(row.clone()).err());
    }) {}
    match error {
        Some(error) => Err(error.to_string()),
        None => restore.finish().map_err(|error| error.to_string()),
    }
}
