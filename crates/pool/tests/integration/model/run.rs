//! Applies entries to the model and the pool, and compares the two.

use super::history::{Fact, Model};
use super::{compare, invariants, predictions};
use fermata_pool::Pool;
use fermata_pool::command::{Command, Entry, Launch};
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
    pub(crate) pool: Pool,
    /// A replica that catches up through snapshots.
    restored: Pool,
    log: Vec<Entry>,
    openings: Vec<(usize, u64)>,
}

impl Run {
    pub(crate) fn new() -> Run {
        Run {
            model: Model::default(),
            pool: Pool::new(),
            restored: Pool::new(),
            log: Vec::new(),
            openings: Vec::new(),
        }
    }

    pub(crate) fn apply(&mut self, entry: Entry) -> Result<(), String> {
        let index = self.log.len() as u64 + 1;
        let dry_run = predictions::dry_run(&self.pool, &entry);
        let denial = predictions::denial(&self.pool, &entry);
        let responses = self.model.apply(index, &entry);
        // The model takes the commands of format 2 where they exist. From format 3 on, the two pools
        // take turns at receiving those and their equivalents with attributes, and must agree.
        let encoded = encode(&entry, self.pool.format());
        let (for_pool, for_restored) = match index % 2 {
            0 => (&entry, &encoded),
            _ => (&encoded, &entry),
        };
        // The pool asserts its own invariants, and such a failure needs the log too.
        let apply = AssertUnwindSafe(|| self.pool.apply(index, for_pool));
        let applied = catch_unwind(apply)
            .map_err(|_| format!("the pool panicked at {entry:?}\n{}", self.transcript()))?;
        let predicted = predictions::matches_dry_run(&dry_run, &applied);
        self.restored.apply(index, for_restored);
        self.log.push(entry);
        let digests_match = self.restored.digest() == self.pool.digest();
        if self.log.len().is_multiple_of(ENTRIES_PER_SNAPSHOT) {
            self.restored = restore_copy(&mut self.pool)?;
        }
        let same_digest = match digests_match {
            true => Ok(()),
            false => Err("the restored pool has a different digest".to_owned()),
        };
        let compared = compare::responses(&responses, &applied.outcomes)
            .and_then(|()| compare::states(&self.model, &self.pool))
            .and_then(|()| compare::accounts(&self.model, &mut self.pool))
            .and_then(|()| compare::moves(&applied.moves, &self.pool))
            .and_then(|()| compare::openings(&mut self.openings, &self.model, &self.pool));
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
        self.pool.begin_walk().expect("no other snapshot");
        let mut note = |row: &Row<'_>| is_paced |= matches!(row, Row::Pace(..));
        while self.pool.walk(usize::MAX, &mut note) {}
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
            Command::Launch(launch) => Some(launch).filter(|it| self.has_aborted(it)),
            _ => None,
        });
        let mut result = predictions::rates(&self.model, &self.pool, calendar);
        if let Some(launch) = aborted {
            let mut retry = || predictions::retry(&mut self.pool, index, calendar, launch);
            result = result.and_then(|()| retry());
        }
        if self.log.len().is_multiple_of(every) {
            let mut jobs = || predictions::jobs(&self.model, &mut self.pool, index, calendar);
            result = result.and_then(|()| jobs());
        }
        result.map_err(|error| format!("{error}\n{}", self.transcript()))
    }

    /// Whether this launch created the last job, and that job was aborted.
    fn has_aborted(&self, launch: &Launch) -> bool {
        let standing = self.pool.standing(&launch.id);
        let commands = self.log.iter().flat_map(|entry| &entry.commands);
        // A duplicate creates no job, and the event may have changed since the original.
        let launches = commands
            .filter(|it| matches!(it, Command::Launch(other) if other.id == launch.id))
            .count();
        let jobs = self.model.jobs();
        let made = launches == 1 && jobs.last().is_some_and(|job| job.request == launch);
        made && matches!(standing, Some(JobStatus::Aborted { .. }))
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
            let _ = writeln!(text, "{at} ({} us) {:?}", at.us(), entry.claim);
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
pub(crate) fn restore_copy(pool: &mut Pool) -> Result<Pool, String> {
    let mut restore = Restore::default();
    let mut error = None;
    pool.begin_walk().map_err(|error| error.to_string())?;
    while pool.walk(1_000, &mut |row: &Row<'_>| {
        error = error.or(restore.push(row.clone()).err());
    }) {}
    match error {
        Some(error) => Err(error.to_string()),
        None => restore.finish().map_err(|error| error.to_string()),
    }
}
