//! Differential tests against a naive reference model.
//!
//! The model was written from the rules and shares only command and outcome types with the pool.
//! Both run the same random scenarios, and all observable state is compared after each entry. A
//! second pool is periodically restored from a snapshot and must stay byte-identical.
//!
//! The model's state is in [`history`], [`windows`] and [`job_spec`], and its logic in [`gates`],
//! [`turns`], [`lanes`], [`holds`], [`hard_blockers`], [`counts`], [`reservations`], [`accounts`], [`quotas`], [`named_quotas`], [`workers`],
//! [`families`], [`sharing`], [`overrides`], [`events`], [`triggers`], [`waiting_jobs`], [`apply`], [`retention`], [`commands`]
//! and [`definitions`]. [`event_scenarios`], [`trigger_scenarios`], [`scenarios`], [`contention`], [`quota_scenarios`],
//! [`named_quota_scenarios`], [`family_scenarios`], [`override_scenarios`] and [`fair_scenarios`] generate scenarios from [`strategies`],
//! [`proposer`] turns them into entries, and [`run`] applies those. [`compare`], [`invariants`] and
//! [`predictions`] check the results, and [`coverage`] checks that rare cases occurred.
//!
//! Generated scenarios start on format 1 or 2, and [`Upgrade`] takes most of those that reach
//! format 2 on to the newest format. Those with families start on format 4 or the newest,
//! and those with event controls on format 5 or the newest.
//!
//! `FERMATA_MODEL_CASES` sets the number of scenarios and `FERMATA_MODEL_SEED` their seed. A
//! failure is shrunk and prints how to reproduce it.

mod accounts;
mod apply;
mod commands;
mod compare;
mod contention;
mod counts;
mod coverage;
mod definitions;
mod event_scenarios;
mod events;
mod fair_openings;
mod fair_scenarios;
mod families;
mod family_scenarios;
mod gates;
mod hard_blockers;
mod history;
mod holds;
mod invariants;
mod job_spec;
mod lanes;
mod named_quota_scenarios;
mod named_quotas;
mod override_scenarios;
mod overrides;
mod predictions;
mod proposer;
mod quota_scenarios;
mod quotas;
mod receipts;
mod released_logs;
mod released_pools;
mod reservations;
mod retention;
mod rewind;
mod run;
mod scenarios;
mod sharing;
mod strategies;
mod trigger_scenarios;
mod triggers;
mod turns;
mod waiting_jobs;
mod windows;
mod workers;

use coverage::{Coverage, EVENT_CASES, FAIR_CASES, TRIGGER_CASES};
use fermata_pool::command::Command;
use fermata_pool::format::{FORMAT_LATEST, TIME_CHANGES};
use fermata_pool::limits::Style;
use fermata_pool::named_quota::Length;
use proposer::Proposer;
use proptest::strategy::Strategy;
use proptest::test_runner::{Config, RngAlgorithm, TestCaseError, TestError, TestRng, TestRunner};
use run::Run;
use scenarios::Scenario;
use std::cell::{Cell, RefCell};
use std::hash::{BuildHasher, Hasher, RandomState};

/// Default number of general scenarios.
const SCENARIOS: u64 = 700;
/// Default number of contention scenarios.
const CONTENTION_SCENARIOS: u64 = 500;
/// Default number of mixed-gate scenarios.
const MIXED_GATE_SCENARIOS: u64 = 400;
/// Default number of scenarios with costs, backoffs and tenants.
const QUOTA_SCENARIOS: u64 = 200;
/// Default number of scenarios with named quotas.
const NAMED_QUOTA_SCENARIOS: u64 = 120;
/// Default number of scenarios in which heads compete for several gates.
const FAIR_SCENARIOS: u64 = 40;
/// Default number of scenarios with parents and plans.
const FAMILY_SCENARIOS: u64 = 40;
/// Default number of scenarios with event controls, promotions and replacements.
const EVENT_SCENARIOS: u64 = 32;
/// Default number of scenarios with schedules and notifications.
const TRIGGER_SCENARIOS: u64 = 16;
/// Default number of scenarios with jobs that keep failing.
const RETRY_SCENARIOS: u64 = 60;
/// How often the predictions for all waiting jobs are checked.
const ENTRIES_PER_PREDICTION: usize = 25;
/// The same interval for mixed-gate scenarios.
const MIXED_GATE_ENTRIES_PER_PREDICTION: usize = 6;
/// The same interval for scenarios with named quotas.
const NAMED_QUOTA_ENTRIES_PER_PREDICTION: usize = 13;

/// When a scenario that has reached format 2 is raised to the newest format.
#[derive(Clone, Copy)]
enum Upgrade {
    Never,
    AtOnce,
    /// In the second half, when the state holds rows of this format.
    Midway(u32),
    /// At once to this format, and to the newest in the second half.
    InTwoSteps(u32),
}

const UPGRADES: [Upgrade; 6] = [
    Upgrade::Never,
    Upgrade::AtOnce,
    Upgrade::Midway(2),
    Upgrade::InTwoSteps(5),
    Upgrade::AtOnce,
    Upgrade::InTwoSteps(6),
];
const FAMILY_UPGRADES: [Upgrade; 5] = [
    Upgrade::AtOnce,
    Upgrade::Midway(4),
    Upgrade::InTwoSteps(5),
    Upgrade::InTwoSteps(6),
    Upgrade::Never,
];

impl Upgrade {
    /// Edits the entry at `position` of `length`, which is applied to a state on `format`.
    fn edit(self, commands: &mut Vec<Command>, format: u32, position: usize, length: usize) {
        let (at_once, midway_from) = match self {
            Upgrade::Never => (None, None),
            Upgrade::AtOnce => (Some(FORMAT_LATEST), None),
            Upgrade::Midway(from) => (None, Some(from)),
            Upgrade::InTwoSteps(first) => (Some(first), Some(first)),
        };
        for command in commands.iter_mut() {
            if let (Command::RaiseFormat { to: to @ 2.. }, Some(newer)) = (command, at_once) {
                *to = newer;
            }
        }
        if midway_from == Some(format) && position > length / 2 {
            commands.push(Command::RaiseFormat { to: FORMAT_LATEST });
        }
        if !matches!(self, Upgrade::Never) {
            commands.iter_mut().for_each(replace_budgets);
        }
    }
}

/// On the newest format, budgets need real calendars, and `ledger::oracle` is their model.
fn replace_budgets(command: &mut Command) {
    let quota = match command {
        Command::With { command, .. } => return replace_budgets(command),
        Command::PutQuota { quota, .. } => quota,
        _ => return,
    };
    for rate in quota.rates.iter_mut().chain(&mut quota.per_tenant.rates) {
        if let Some((_, period)) = rate.period() {
            rate.length = Length::Seconds {
                per_seconds: 11 + period as u64,
                style: Style::Fixed,
                burst: None,
            };
        }
    }
}

/// Runs one scenario and returns its number of commands.
fn run_scenario(
    scenario: &Scenario,
    upgrade: Upgrade,
    check_interval: usize,
    coverage: &mut Coverage,
) -> Result<usize, String> {
    let mut run = Run::new();
    let mut proposer = Proposer::new(scenario);
    let length = scenario.steps.len();
    let mut setup = proposer.begin(scenario);
    upgrade.edit(&mut setup.commands, run.state.format(), 0, length);
    workers::add_attributes(&mut setup.commands, run.state.format(), 0);
    run.apply(setup)?;
    for (position, step) in (1..).zip(&scenario.steps) {
        let mut entry = proposer.entry(step, &run.model);
        upgrade.edit(&mut entry.commands, run.state.format(), position, length);
        workers::add_attributes(&mut entry.commands, run.state.format(), position);
        run.apply(entry)?;
        if run.is_paced() {
            break;
        }
        run.check_predictions(check_interval, &|at| proposer.stamp(at).boundaries)?;
    }
    coverage.add(&run.model);
    if run.state.format() >= TIME_CHANGES {
        rewind::check(&mut run.state);
    }
    run.end()
}

/// Runs random scenarios and shrinks the first failure.
fn run_scenarios(
    test: &str,
    strategy: &impl Strategy<Value = Scenario>,
    seed: u64,
    count: u64,
) -> Coverage {
    let check_interval = match test {
        "random_mixed_gates" => MIXED_GATE_ENTRIES_PER_PREDICTION,
        "random_named_quotas"
        | "random_fair_scheduling"
        | "random_families"
        | "random_events"
        | "random_triggers" => NAMED_QUOTA_ENTRIES_PER_PREDICTION,
        _ => ENTRIES_PER_PREDICTION,
    };
    let config = Config {
        cases: count.try_into().expect("a count that fits in u32"),
        failure_persistence: None,
        max_shrink_iters: 20_000,
        ..Config::default()
    };
    let mut bytes = [0; 32];
    bytes[..8].copy_from_slice(&seed.to_le_bytes());
    let rng = TestRng::from_seed(RngAlgorithm::ChaCha, &bytes);
    let mut runner = TestRunner::new_with_rng(config, rng);
    let (commands, coverage) = (Cell::new(0), RefCell::new(Coverage::default()));
    // Counts the scenarios before the first failure, so that shrinking keeps the failing upgrade.
    let (passed, is_shrinking) = (Cell::new(0), Cell::new(false));
    let ran = runner.run(&(strategy, 1..=2_u32), |(mut scenario, format)| {
        scenario
            .setup
            .insert(0, Command::RaiseFormat { to: format });
        let upgrade = match test {
            "fixed_seed_upgrades" => Upgrade::Midway(3),
            "random_events" if passed.get() % 4 == 3 => Upgrade::InTwoSteps(5),
            "random_events" if passed.get() % 4 == 1 => Upgrade::InTwoSteps(6),
            "random_events" | "random_triggers" => Upgrade::AtOnce,
            "random_families" => FAMILY_UPGRADES[passed.get() % FAMILY_UPGRADES.len()],
            _ => UPGRADES[passed.get() % UPGRADES.len()],
        };
        let was_shrinking = is_shrinking.replace(true);
        let applied = run_scenario(
            &scenario,
            upgrade,
            check_interval,
            &mut coverage.borrow_mut(),
        )
        .inspect_err(|why| {
            // Shrinking can take minutes.
            if !was_shrinking {
                eprintln!("before shrinking: {why}");
            }
        })
        .map_err(TestCaseError::fail)?;
        is_shrinking.set(was_shrinking);
        passed.set(passed.get() + usize::from(!was_shrinking));
        commands.set(commands.get() + applied);
        Ok(())
    });
    println!(
        "{count} scenarios, {} commands, seed {seed}",
        commands.get()
    );
    if let Err(error) = ran {
        let why = match error {
            TestError::Fail(why, _) | TestError::Abort(why) => why,
        };
        panic!(
            "{why}\nReproduce with:\nFERMATA_MODEL_SEED={seed} FERMATA_MODEL_CASES={count} \
             cargo test -p fermata-pool --test integration model::{test}"
        );
    }
    coverage.into_inner()
}

fn env_number(name: &str) -> Option<u64> {
    std::env::var(name).ok().and_then(|text| text.parse().ok())
}

/// The requested or a random seed, and the number of scenarios.
fn seed_and_count(count: u64) -> (u64, u64) {
    let any = || RandomState::new().build_hasher().finish();
    (
        env_number("FERMATA_MODEL_SEED").unwrap_or_else(any),
        env_number("FERMATA_MODEL_CASES").unwrap_or(count),
    )
}

/// A fixed seed gives the same result on every machine.
#[test]
fn fixed_seed_scenarios_match_the_model() {
    run_scenarios("random_scenarios", &scenarios::scenario(), 1, SCENARIOS);
}

#[test]
fn random_scenarios_match_the_model() {
    let (seed, count) = seed_and_count(SCENARIOS);
    run_scenarios("random_scenarios", &scenarios::scenario(), seed, count);
}

#[test]
fn fixed_seed_contention_matches_the_model() {
    run_scenarios(
        "random_contention",
        &contention::scenario(),
        1,
        CONTENTION_SCENARIOS,
    );
}

#[test]
fn random_contention_matches_the_model() {
    let (seed, count) = seed_and_count(CONTENTION_SCENARIOS);
    run_scenarios("random_contention", &contention::scenario(), seed, count);
}

#[test]
fn fixed_seed_mixed_gates_match_the_model() {
    run_scenarios(
        "random_mixed_gates",
        &contention::mixed_gates(),
        1,
        MIXED_GATE_SCENARIOS,
    );
}

#[test]
fn random_mixed_gates_match_the_model() {
    let (seed, count) = seed_and_count(MIXED_GATE_SCENARIOS);
    run_scenarios(
        "random_mixed_gates",
        &contention::mixed_gates(),
        seed,
        count,
    );
}

fn quota_scenario() -> impl Strategy<Value = Scenario> {
    quota_scenarios::with_quotas(proptest::prop_oneof![
        2 => scenarios::scenario().boxed(),
        4 => contention::scenario().boxed(),
        1 => contention::mixed_gates().boxed(),
    ])
}

#[test]
fn fixed_seed_quotas_match_the_model() {
    run_scenarios("random_quotas", &quota_scenario(), 1, QUOTA_SCENARIOS);
}

#[test]
fn random_quotas_match_the_model() {
    let (seed, count) = seed_and_count(QUOTA_SCENARIOS);
    run_scenarios("random_quotas", &quota_scenario(), seed, count);
}

#[test]
fn fixed_seed_named_quotas_match_the_model() {
    let scenarios = named_quota_scenarios::scenario();
    run_scenarios("random_named_quotas", &scenarios, 1, NAMED_QUOTA_SCENARIOS);
}

#[test]
fn fixed_seed_upgrades_from_format_3_match_the_model() {
    run_scenarios(
        "fixed_seed_upgrades",
        &named_quota_scenarios::scenario(),
        2,
        NAMED_QUOTA_SCENARIOS / 2,
    );
}

#[test]
fn random_named_quotas_match_the_model() {
    let (seed, count) = seed_and_count(NAMED_QUOTA_SCENARIOS);
    let scenarios = named_quota_scenarios::scenario();
    run_scenarios("random_named_quotas", &scenarios, seed, count);
}

#[test]
fn fixed_seed_fair_scheduling_matches_the_model() {
    let scenarios = fair_scenarios::scenario();
    run_scenarios("random_fair_scheduling", &scenarios, 4, FAIR_SCENARIOS)
        .assert_complete(&FAIR_CASES, 3);
}

#[test]
fn random_fair_scheduling_matches_the_model() {
    let (seed, count) = seed_and_count(FAIR_SCENARIOS);
    let scenarios = fair_scenarios::scenario();
    let coverage = run_scenarios("random_fair_scheduling", &scenarios, seed, count);
    println!("{:?}", coverage.counts(&FAIR_CASES));
}

#[test]
fn fixed_seed_families_match_the_model() {
    run_scenarios(
        "random_families",
        &family_scenarios::scenario(),
        1,
        FAMILY_SCENARIOS,
    );
}

#[test]
fn random_families_match_the_model() {
    let (seed, count) = seed_and_count(FAMILY_SCENARIOS);
    run_scenarios(
        "random_families",
        &family_scenarios::scenario(),
        seed,
        count,
    );
}

#[test]
fn fixed_seed_events_match_the_model() {
    let scenarios = event_scenarios::scenario();
    run_scenarios("random_events", &scenarios, 1, EVENT_SCENARIOS).assert_complete(&EVENT_CASES, 1);
}

#[test]
fn random_events_match_the_model() {
    let (seed, count) = seed_and_count(EVENT_SCENARIOS);
    let coverage = run_scenarios("random_events", &event_scenarios::scenario(), seed, count);
    println!("{:?}", coverage.counts(&EVENT_CASES));
}

#[test]
fn fixed_seed_triggers_match_the_model() {
    let scenarios = trigger_scenarios::scenario();
    let coverage = run_scenarios("random_triggers", &scenarios, 1, TRIGGER_SCENARIOS);
    coverage.assert_complete(&TRIGGER_CASES, 2);
}

#[test]
fn random_triggers_match_the_model() {
    let (seed, count) = seed_and_count(TRIGGER_SCENARIOS);
    run_scenarios(
        "random_triggers",
        &trigger_scenarios::scenario(),
        seed,
        count,
    );
}

#[test]
fn fixed_seed_retries_match_the_model() {
    run_scenarios(
        "random_retries",
        &workers::failing_jobs(),
        1,
        RETRY_SCENARIOS,
    )
    .assert_complete(&[coverage::Case::AwaitedOtherWorker], 3);
}

#[test]
fn fixed_seed_lost_jobs_match_the_model() {
    run_scenarios(
        "random_lost_jobs",
        &workers::lost_jobs(),
        1,
        RETRY_SCENARIOS,
    )
    .assert_complete(
        &[
            coverage::Case::AvoidedSuspects,
            coverage::Case::RequeuedLoss,
        ],
        3,
    );
}

#[test]
fn random_retries_match_the_model() {
    let (seed, count) = seed_and_count(RETRY_SCENARIOS);
    run_scenarios("random_retries", &workers::failing_jobs(), seed, count);
}

/// Runs the case files through both implementations.
#[test]
fn cases_match_the_model() {
    for case in crate::cases::replay_all() {
        let mut run = Run::new();
        let mut entries = case.entries.into_iter();
        let applied = entries.try_for_each(|entry| run.apply(entry));
        let ended = applied.and_then(|()| run.end());
        assert!(ended.is_ok(), "{}: {ended:?}", case.label);
    }
}
