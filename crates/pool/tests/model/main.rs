//! Differential tests against a naive reference model.
//!
//! The model was written from the rules and shares only command and outcome types with the pool.
//! Both run the same random scenarios, and all observable state is compared after each entry. A
//! second pool is periodically restored from a snapshot and must stay byte-identical.
//!
//! The model's state is in [`history`], [`windows`] and [`job_spec`], and its logic in [`gates`],
//! [`turns`], [`quotas`], [`rules`], [`commands`] and [`definitions`]. [`world`], [`crowd`] and
//! [`vendors`] generate scenarios from [`strategies`], and [`proposer`] turns them into entries.
//! [`compare`], [`invariants`] and [`predictions`] check the results.
//!
//! `FERMATA_MODEL_CASES` sets the number of scenarios and `FERMATA_MODEL_SEED` their seed. A
//! failure is shrunk and prints how to reproduce it.

#![expect(
    clippy::expect_used,
    reason = "a fault of the model itself is a failed test"
)]

mod commands;
mod compare;
mod crowd;
mod definitions;
mod gates;
mod history;
mod invariants;
mod job_spec;
mod predictions;
mod proposer;
mod quotas;
mod rules;
#[path = "../../examples/run_cases/scenario.rs"]
mod scenario;
mod strategies;
mod turns;
mod vendors;
mod windows;
mod world;

use fermata_pool::Pool;
use fermata_pool::command::{Command, Entry, Launch};
use fermata_pool::outcome::Standing;
use fermata_pool::snapshot::{Restore, Row};
use history::Model;
use proposer::Proposer;
use proptest::strategy::Strategy;
use proptest::test_runner::{Config, RngAlgorithm, TestCaseError, TestError, TestRng, TestRunner};
use std::cell::Cell;
use std::fmt::Write;
use std::hash::{BuildHasher, Hasher, RandomState};
use world::Scenario;

/// Default number of general scenarios.
const SCENARIOS: u64 = 700;
/// Default number of crowd scenarios.
const CROWDS: u64 = 500;
/// How often the second pool is restored from a snapshot.
const ENTRIES_PER_SNAPSHOT: usize = 7;
/// Default number of rival scenarios.
const RIVALS: u64 = 400;
/// Default number of scenarios with costs, backoffs and tenants.
const VENDORS: u64 = 200;
/// How often the predictions for all waiting jobs are checked.
const ENTRIES_PER_PREDICTION: usize = 25;
/// The same interval for rival scenarios.
const RIVAL_ENTRIES_PER_PREDICTION: usize = 6;

/// A scenario in progress.
struct Run {
    model: Model,
    pool: Pool,
    /// A replica that catches up through snapshots.
    restored: Pool,
    told: Vec<Entry>,
    openings: Vec<(usize, u64)>,
}

impl Run {
    fn new() -> Run {
        Run {
            model: Model::default(),
            pool: Pool::new(),
            restored: Pool::new(),
            told: Vec::new(),
            openings: Vec::new(),
        }
    }

    fn tell(&mut self, entry: Entry) -> Result<(), String> {
        let index = self.told.len() as u64 + 1;
        let rehearsed = predictions::rehearse(&self.pool, &entry);
        let answers = self.model.apply(index, &entry);
        let applied = self.pool.apply(index, &entry);
        let told = predictions::matches_dry_run(&rehearsed, &applied);
        self.restored.apply(index, &entry);
        self.told.push(entry);
        let is_alike = self.restored.digest() == self.pool.digest();
        if self.told.len().is_multiple_of(ENTRIES_PER_SNAPSHOT) {
            self.restored = restore_copy(&mut self.pool)?;
        }
        let alike = match is_alike {
            true => Ok(()),
            false => Err("a pool made of a snapshot comes to another state".to_owned()),
        };
        told.and(alike)
            .and_then(|()| compare::answers(&answers, &applied.outcomes))
            .and_then(|()| compare::states(&self.model, &self.pool))
            .and_then(|()| compare::moves(&applied.moves, &self.pool))
            .and_then(|()| compare::openings(&mut self.openings, &self.model, &self.pool))
            .map_err(|fault| format!("{fault}\n{}", self.so_far()))
    }

    /// Checks the pool's predictions.
    fn check_predictions(
        &mut self,
        every: usize,
        calendar: predictions::Calendar<'_>,
    ) -> Result<(), String> {
        let index = self.told.len() as u64;
        let last = self.told.last().and_then(|entry| entry.commands.last());
        let aborted = last.and_then(|command| match command {
            Command::Launch(launch) => Some(launch).filter(|it| self.has_aborted(it)),
            _ => None,
        });
        let mut holds = predictions::rates(&self.model, &self.pool, calendar);
        if let Some(launch) = aborted {
            let mut retry = || predictions::retry(&mut self.pool, index, calendar, launch);
            holds = holds.and_then(|()| retry());
        }
        if self.told.len().is_multiple_of(every) {
            let mut jobs = || predictions::jobs(&mut self.pool, index, calendar);
            holds = holds.and_then(|()| jobs());
        }
        holds.map_err(|fault| format!("{fault}\n{}", self.so_far()))
    }

    /// Whether this launch created the last job, and that job was aborted.
    fn has_aborted(&self, launch: &Launch) -> bool {
        let standing = self.pool.standing(&launch.id);
        let commands = self.told.iter().flat_map(|entry| &entry.commands);
        // A duplicate creates no job, and the event may have changed since the original.
        let launches = commands
            .filter(|it| matches!(it, Command::Launch(other) if other.id == launch.id))
            .count();
        let jobs = self.model.jobs();
        let made = launches == 1 && jobs.last().is_some_and(|job| job.request == launch);
        made && matches!(standing, Some(Standing::Aborted { .. }))
    }

    fn end(&self) -> Result<usize, String> {
        invariants::check(&self.model).map_err(|fault| format!("{fault}\n{}", self.so_far()))?;
        Ok(self.told.iter().map(|entry| entry.commands.len()).sum())
    }

    fn so_far(&self) -> String {
        let mut text = String::from("The story:\n");
        for entry in &self.told {
            let at = entry.stamp.at;
            let _ = writeln!(text, "{at} ({} us) {:?}", at.us(), entry.claim);
            for command in &entry.commands {
                let _ = writeln!(text, "    {command:?}");
            }
        }
        text
    }
}

/// Copies a pool through a snapshot.
fn restore_copy(pool: &mut Pool) -> Result<Pool, String> {
    let mut restore = Restore::default();
    let mut fault = None;
    pool.begin_walk().map_err(|fault| fault.to_string())?;
    while pool.walk(1_000, &mut |row: &Row<'_>| {
        fault = fault.or(restore.push(row.clone()).err());
    }) {}
    match fault {
        Some(fault) => Err(fault.to_string()),
        None => restore.finish().map_err(|fault| fault.to_string()),
    }
}

/// Runs one scenario and returns its number of commands.
fn tell(scenario: &Scenario, check_interval: usize) -> Result<usize, String> {
    let mut run = Run::new();
    let mut proposer = Proposer::new(scenario);
    run.tell(proposer.begin(scenario))?;
    for turn in &scenario.turns {
        let entry = proposer.entry(turn, &run.model);
        run.tell(entry)?;
        run.check_predictions(check_interval, &|at| proposer.stamp(at).boundaries)?;
    }
    run.end()
}

/// Runs random scenarios and shrinks the first failure.
fn run_scenarios(test: &str, drawn: &impl Strategy<Value = Scenario>, seed: u64, stories: u64) {
    let check_interval = match test {
        "random_rivals" => RIVAL_ENTRIES_PER_PREDICTION,
        _ => ENTRIES_PER_PREDICTION,
    };
    let config = Config {
        cases: stories.try_into().expect("a number of stories"),
        failure_persistence: None,
        max_shrink_iters: 20_000,
        ..Config::default()
    };
    let mut bytes = [0; 32];
    bytes[..8].copy_from_slice(&seed.to_le_bytes());
    let rng = TestRng::from_seed(RngAlgorithm::ChaCha, &bytes);
    let mut runner = TestRunner::new_with_rng(config, rng);
    let commands = Cell::new(0);
    let ran = runner.run(&(drawn, 1..=2_u32), |(mut scenario, format)| {
        scenario
            .given
            .insert(0, Command::RaiseFormat { to: format });
        let told = tell(&scenario, check_interval).map_err(TestCaseError::fail)?;
        commands.set(commands.get() + told);
        Ok(())
    });
    println!(
        "{stories} stories, {} commands, seed {seed}",
        commands.get()
    );
    if let Err(error) = ran {
        let why = match error {
            TestError::Fail(why, _) | TestError::Abort(why) => why,
        };
        panic!(
            "{why}\nReproduce with:\nFERMATA_MODEL_SEED={seed} FERMATA_MODEL_CASES={stories} \
             cargo test -p fermata-pool --test model {test}"
        );
    }
}

fn asked(name: &str) -> Option<u64> {
    std::env::var(name).ok().and_then(|text| text.parse().ok())
}

/// The requested or a random seed, and the number of scenarios.
fn any_seed(stories: u64) -> (u64, u64) {
    let any = || RandomState::new().build_hasher().finish();
    (
        asked("FERMATA_MODEL_SEED").unwrap_or_else(any),
        asked("FERMATA_MODEL_CASES").unwrap_or(stories),
    )
}

/// A fixed seed gives the same result on every machine.
#[test]
fn stories_of_a_fixed_seed_agree() {
    run_scenarios("random_stories", &world::scenario(), 1, SCENARIOS);
}

#[test]
fn random_stories_agree() {
    let (seed, stories) = any_seed(SCENARIOS);
    run_scenarios("random_stories", &world::scenario(), seed, stories);
}

#[test]
fn crowds_of_a_fixed_seed_agree() {
    run_scenarios("random_crowds", &crowd::scenario(), 1, CROWDS);
}

#[test]
fn random_crowds_agree() {
    let (seed, stories) = any_seed(CROWDS);
    run_scenarios("random_crowds", &crowd::scenario(), seed, stories);
}

#[test]
fn rivals_of_a_fixed_seed_agree() {
    run_scenarios("random_rivals", &crowd::rivals(), 1, RIVALS);
}

#[test]
fn random_rivals_agree() {
    let (seed, stories) = any_seed(RIVALS);
    run_scenarios("random_rivals", &crowd::rivals(), seed, stories);
}

fn vendor_scenario() -> impl Strategy<Value = Scenario> {
    vendors::with_quotas(proptest::prop_oneof![
        2 => world::scenario(),
        4 => crowd::scenario(),
        1 => crowd::rivals(),
    ])
}

#[test]
fn vendors_of_a_fixed_seed_agree() {
    run_scenarios("random_vendors", &vendor_scenario(), 1, VENDORS);
}

#[test]
fn random_vendors_agree() {
    let (seed, stories) = any_seed(VENDORS);
    run_scenarios("random_vendors", &vendor_scenario(), seed, stories);
}

/// Runs the independently written case files through both implementations.
#[test]
fn the_cases_agree() {
    let folder = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/cases");
    for file in std::fs::read_dir(folder).expect("the cases are there") {
        let path = file.expect("a file").path();
        if path.extension().is_none_or(|it| it != "json") {
            continue;
        }
        let text = std::fs::read_to_string(&path).expect("a readable case");
        let entries = scenario::replay(&text).expect("a case that passes");
        let mut run = Run::new();
        let told = entries.into_iter().try_for_each(|entry| run.tell(entry));
        let ended = told.and_then(|()| run.end());
        assert!(ended.is_ok(), "{}: {ended:?}", path.display());
    }
}
