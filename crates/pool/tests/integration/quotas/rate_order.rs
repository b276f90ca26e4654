//! The order of a quota's rates changes nothing (S141).
//!
//! Two pools get the same random commands, except that each edit shuffles the rates for each of them.
//! `FERMATA_MODEL_SEED` runs one seed, and `FERMATA_MODEL_CASES` sets their number.

use fermata_pool::attribute::Attribute;
use fermata_pool::command::{Command, Executor, JobRequest, Override};
use fermata_pool::limits::{Limit, Style};
use fermata_pool::named_quota::{QuotaRate, QuotaReset, QuotaUse};
use fermata_pool::outcome::Outcome;
use fermata_pool::time::Instant;
use proptest::prelude::Rng;
use proptest::test_runner::{RngAlgorithm, TestRng};

use super::harness::{Cluster, LATEST, costs};
use super::limit_overrides::{clear, put, rate, set};

const SEEDS: u64 = 40;
const STEPS: usize = 120;
const TENANTS: [Option<&str>; 3] = [None, Some("a"), Some("b")];

struct Generator {
    random: TestRng,
    /// The rates that edits choose from. No two have one unit, because S82 lets a new rate replace
    /// the first removed one of its unit.
    candidates: Vec<QuotaRate>,
    shared: Vec<QuotaRate>,
    of_tenants: Vec<QuotaRate>,
}

impl Generator {
    fn new(seed: u64) -> Self {
        let mut bytes = [0; 32];
        bytes[..8].copy_from_slice(&seed.to_le_bytes());
        let mut generator = Self {
            random: TestRng::from_seed(RngAlgorithm::ChaCha, &bytes),
            candidates: Vec::new(),
            shared: Vec::new(),
            of_tenants: Vec::new(),
        };
        for unit in ["requests", "tokens", "images", "bytes"] {
            let style = generator.pick(&[Style::Fixed, Style::Sliding, Style::TokenBucket]);
            let (count, per_seconds) = (generator.pick(&[3, 5, 9]), generator.pick(&[2, 7, 30]));
            let rate = rate(unit, count, per_seconds, style);
            generator.candidates.push(rate);
        }
        generator
    }

    fn below(&mut self, bound: usize) -> usize {
        self.random.next_u32() as usize % bound
    }

    fn pick<T: Copy>(&mut self, values: &[T]) -> T {
        values[self.below(values.len())]
    }

    fn some_of(&mut self, rates: &[QuotaRate], percent: usize) -> Vec<QuotaRate> {
        let chosen = rates.iter().filter(|_| self.below(100) < percent);
        chosen.cloned().collect()
    }

    /// Reorders the rates, and sometimes adds or removes some.
    fn edits(&mut self) -> [Command; 2] {
        if self.shared.is_empty() || self.below(3) == 0 {
            let candidates = self.candidates.clone();
            self.shared = self.some_of(&candidates, 75);
            self.of_tenants = self.some_of(&candidates, 40);
        }
        [(); 2].map(|()| {
            let mut lists = [self.shared.clone(), self.of_tenants.clone()];
            for rates in &mut lists {
                rates.sort_by_cached_key(|_| self.random.next_u32());
            }
            put(&lists[0], &lists[1])
        })
    }

    fn command(&mut self, step: usize, cluster: &Cluster) -> Command {
        let tenant = self.pick(&[None, None, Some("a"), Some("b")]);
        let defined = tenant.map_or(&self.shared, |_| &self.of_tenants).clone();
        let mut rates = self.some_of(&defined, 40);
        let costs = rates.first().map(|rate| costs(&rate.unit, 2));
        let max = self.pick(&[None, None, None, Some(0), Some(1), Some(5)]);
        let max = max.filter(|_| tenant.is_none());
        let id = format!("j{step}");
        match self.below(20) {
            0..5 => {
                let mut take = Box::new(QuotaUse::new("q"));
                (take.tenant, take.costs) = (tenant.map(Into::into), costs.unwrap_or_default());
                (take.id, take.timeout_s) = (Some(id.into()), self.pick(&[0, 0, 20]));
                Command::UseQuota(take)
            }
            5..9 => {
                let request = JobRequest {
                    id: id.into(),
                    limits: vec![Limit::quota("q")],
                    executor: Some(Executor::Caller),
                    ..JobRequest::default()
                };
                let mut attributes = Vec::from_iter(costs.map(Attribute::Costs));
                attributes.extend(tenant.map(|tenant| Attribute::Tenant(tenant.into())));
                attributes.push(Attribute::Confirm);
                Command::Submit(Box::new(request)).with(attributes)
            }
            9..13 => {
                let running = cluster.state.running_jobs("cap:q").next();
                Command::Completed {
                    job: running.map_or("none", |view| &view.job.id).into(),
                    attempt: 1,
                    code: 0,
                    description: "".into(),
                    from: None,
                }
            }
            13..17 => {
                for rate in &mut rates {
                    rate.count = self.pick(&[0, 2, 4, 20]);
                }
                let for_s = self.pick(&[None, Some(1), Some(3), Some(10)]);
                let expires_at = for_s.map(|for_s| cluster.now.plus_s(for_s));
                set(
                    (tenant, max, &rates),
                    expires_at,
                    self.pick(&["", "x", "y"]),
                )
            }
            17..19 => clear(tenant, max.is_some(), &rates),
            _ => {
                let mut reset = Box::<QuotaReset>::default();
                (reset.quota, reset.tenant) = ("q".into(), tenant.map(Into::into));
                reset.rates = rates;
                Command::ResetQuota(reset)
            }
        }
    }
}

/// The usage and override of each limit, without window IDs.
fn observe(cluster: &Cluster) -> Vec<String> {
    let state = &cluster.state;
    let quota = state.quota("q").expect("a quota").definition;
    let details = |it: &Override| (it.expires_at, it.note.clone());
    let max = state.override_of_max("cap:q");
    let max = max.map(|it| (it.amount, details(it), state.max_override_author("cap:q")));
    let mut lines = vec![format!("max: {max:?}"), format!("{:?}", cluster.starts)];
    let mut overridden = 0;
    for tenant in TENANTS {
        let usage = state
            .quota_usage("q", tenant, cluster.now)
            .expect("a quota");
        lines.push(format!("{tenant:?}: {:?}", (usage.running, usage.queued)));
        let rates = tenant.map_or(&quota.rates, |_| &quota.per_tenant.rates);
        for (rate, usage) in rates.iter().zip(&usage.rates) {
            let id = &usage.window;
            let r#override = state.override_of_rate(id);
            let r#override =
                r#override.map(|it| (it.count, details(it), state.override_author(id)));
            overridden += usize::from(r#override.is_some());
            let counts = (usage.used, usage.limit, usage.resets_at);
            let name = rate.name();
            lines.push(format!("{tenant:?} {name}: {counts:?} {:?}", r#override));
        }
    }
    let stored = state.quota_overrides("q");
    let stored = stored.filter(|(_, it)| it.count.is_some()).count();
    assert_eq!(stored, overridden, "an override outlived its rate");
    lines.sort();
    lines
}

/// A rejection names the first rate that is closed or too small, so only its kind must agree.
fn summary(outcome: Outcome) -> String {
    match outcome {
        Outcome::Refused(refusal) => refusal.code().into(),
        other => format!("{other:?}"),
    }
}

fn advance(cluster: &mut Cluster, to: Instant) {
    while cluster.state.next_deadline().is_some_and(|at| at <= to) {
        cluster.tick();
    }
    cluster.now = to;
}

fn run(seed: u64) {
    let mut generator = Generator::new(seed);
    let mut clusters = [(); 2].map(|()| Cluster::new(LATEST));
    for step in 0..STEPS {
        let pause_us = generator.pick(&[0, 0, 300_000, 1_000_000, 2_500_000]);
        let now = clusters[0].now.plus_us(pause_us);
        clusters.iter_mut().for_each(|it| advance(it, now));
        let commands = if step == 0 || generator.below(10) == 0 {
            generator.edits()
        } else {
            let command = generator.command(step, &clusters[0]);
            [command.clone(), command]
        };
        let [one, other] = [0, 1].map(|side| {
            let outcome = clusters[side].apply(commands[side].clone());
            (summary(outcome), observe(&clusters[side]))
        });
        assert_eq!(
            one, other,
            "step {step}: {commands:?}\nReproduce with FERMATA_MODEL_SEED={seed}"
        );
    }
}

#[test]
fn order_of_rates_changes_nothing() {
    let number = |name| std::env::var(name).ok()?.parse::<u64>().ok();
    match number("FERMATA_MODEL_SEED") {
        Some(seed) => run(seed),
        None => (0..number("FERMATA_MODEL_CASES").unwrap_or(SEEDS)).for_each(run),
    }
}
