//! Turns the model's scenarios into logs that a released pool can apply.
//!
//! A log depends only on its generator, its seed and the release's format. It must not depend on
//! `FORMAT_LATEST` or on the pool under test.

use super::history::Model;
use super::proposer::Proposer;
use super::scenarios::Scenario;
use super::{
    contention, event_scenarios, fair_scenarios, family_scenarios, named_quota_scenarios,
    quota_scenario, scenarios, workers,
};
use fermata_pool::command::{Command, Entry};
use fermata_pool::format::FORMAT_FIRST;
use proptest::strategy::{BoxedStrategy, Strategy, ValueTree};
use proptest::test_runner::{Config, RngAlgorithm, TestRng, TestRunner};

/// The digests of the seeds below this are stored, for each release and generator.
pub(super) const STORED_SEEDS: u64 = 1;
/// Keeps the quick test short, because the model gets slower with each entry.
const STORED_STEPS_MAX: usize = 30;

/// Every scenario generator, by name.
pub(super) fn generators() -> Vec<(&'static str, BoxedStrategy<Scenario>)> {
    vec![
        ("general", scenarios::scenario().boxed()),
        ("contention", contention::scenario().boxed()),
        ("mixed-gates", contention::mixed_gates().boxed()),
        ("quotas", quota_scenario().boxed()),
        ("named-quotas", named_quota_scenarios::scenario().boxed()),
        ("fair", fair_scenarios::scenario().boxed()),
        ("families", family_scenarios::scenario().boxed()),
        ("retries", workers::failing_jobs().boxed()),
        ("events", event_scenarios::scenario().boxed()),
    ]
}

/// Generates a log for a release whose newest format is `format_max`.
///
/// Seeds take turns: the log rises to that format after a third of its entries, or at once, or
/// only as far as the scenario itself raises it.
pub(super) fn generate(
    generator: &BoxedStrategy<Scenario>,
    seed: u64,
    format_max: u32,
) -> Vec<Entry> {
    let scenario = scenario(generator, seed, format_max);
    let raise_position = match seed % 3 {
        0 => Some(scenario.steps.len().div_ceil(3)),
        1 => Some(0),
        _ => None,
    };
    let mut proposer = Proposer::new(&scenario);
    let mut model = Model::default();
    let mut format = FORMAT_FIRST;
    let mut log = Vec::new();
    for position in 0..=scenario.steps.len() {
        let mut entry = match position.checked_sub(1) {
            None => proposer.begin(&scenario),
            Some(step) => proposer.entry(&scenario.steps[step], &model),
        };
        if raise_position == Some(position) {
            // A takeover must stay the first command.
            let place = usize::from(entry.commands.first() == Some(&Command::Takeover));
            let raise = Command::RaiseFormat { to: format_max };
            entry.commands.insert(place, raise);
        }
        restrict(&mut entry.commands, format_max);
        workers::add_attributes(&mut entry.commands, format, position);
        // The model only tells the proposer which jobs and deadlines exist.
        let is_accepted = model.apply(position as u64 + 1, &entry).is_ok();
        // Both encodings of a command must keep their meaning.
        if position % 2 == 1 {
            entry = super::run::encode(&entry, format);
        }
        for command in &entry.commands {
            if is_accepted && let Command::RaiseFormat { to } = command {
                format = format.max(*to);
            }
        }
        log.push(entry);
    }
    log
}

fn scenario(generator: &BoxedStrategy<Scenario>, seed: u64, format_max: u32) -> Scenario {
    // Each release gets other scenarios, since the newer ones run the older formats too.
    let mut bytes = [0; 32];
    bytes[..8].copy_from_slice(&seed.to_le_bytes());
    bytes[8..12].copy_from_slice(&format_max.to_le_bytes());
    let rng = TestRng::from_seed(RngAlgorithm::ChaCha, &bytes);
    let mut runner = TestRunner::new_with_rng(Config::default(), rng);
    let tree = (generator, 1..=2_u32).new_tree(&mut runner);
    let (mut scenario, to) = tree.expect("a scenario").current();
    scenario.setup.insert(0, Command::RaiseFormat { to });
    if seed < STORED_SEEDS {
        scenario.steps.truncate(STORED_STEPS_MAX);
    }
    scenario
}

/// Removes what a release cannot decode, and lowers each raise to a format that it has.
fn restrict(commands: &mut Vec<Command>, format_max: u32) {
    commands.retain(|command| command.format() <= format_max);
    for command in commands {
        if let Command::RaiseFormat { to } = command {
            *to = format_max.min(*to);
        }
    }
}
