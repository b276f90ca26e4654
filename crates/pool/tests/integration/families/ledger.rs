//! Random work, edits and failovers in related quotas, against a naive ledger of all starts.
//!
//! The ledger decides what may start and what is in use, but not in which order. A second pool restarts
//! from snapshots and must stay equal, and in the end every job must have started.

use std::collections::{BTreeMap, BTreeSet};

use fermata_pool::attribute::Attribute;
use fermata_pool::command::Command;
use fermata_pool::limits::Style;
use fermata_pool::named_quota::{
    Quota, QuotaOverride, QuotaRate, QuotaUse, VendorReading, VendorRefusal,
};
use fermata_pool::outcome::Outcome;
use fermata_pool::time::Instant;

use super::callers::{assign, completion, gold, permit, put, tokens};
use super::examples::quota;
use super::harness::{Cluster, LATEST, costs};
use crate::many_tenants::rows::Random;

/// A quota's parents precede it.
const NAMES: [&str; 5] = ["org", "db", "a", "b", "c"];
const TENANTS: [&str; 4] = ["", "t", "t", "u"];

#[derive(Clone)]
struct Work {
    quota: &'static str,
    tenant: &'static str,
    cost: u64,
}

#[derive(Default)]
struct Ledger {
    quotas: BTreeMap<&'static str, Quota>,
    gold: BTreeSet<(&'static str, &'static str)>,
    waiting: BTreeMap<String, Work>,
    running: BTreeMap<String, Work>,
    /// With the quotas that were charged.
    starts: Vec<(Instant, Work, BTreeSet<&'static str>)>,
}

impl Ledger {
    fn lineage(&self, name: &str) -> BTreeSet<&'static str> {
        let parents = self.quotas[name].options.parents.iter();
        parents
            .flat_map(|parent| self.lineage(parent))
            .chain(NAMES.into_iter().filter(|own| *own == name))
            .collect()
    }

    /// The running jobs and the used tokens.
    fn usage(&self, name: &str, tenant: Option<&str>, now: Instant) -> (u64, u64) {
        let counts = |work: &Work| tenant.is_none_or(|tenant| work.tenant == tenant);
        let running = self
            .running
            .values()
            .filter(|work| counts(work) && self.lineage(work.quota).contains(name));
        let recent = self.starts.iter().filter(|(at, work, charged)| {
            counts(work) && charged.contains(name) && now < at.plus_s(5)
        });
        (
            running.count() as u64,
            recent.map(|(_, work, _)| work.cost).sum(),
        )
    }

    fn start(&mut self, id: &str, now: Instant) {
        let (work, is_take) = (
            self.waiting.remove(id).expect("a job starts once"),
            id.starts_with("take"),
        );
        for name in self.lineage(work.quota) {
            let fits = |tenant, max: Option<u64>, rates: &[QuotaRate]| {
                let (running, used) = self.usage(name, tenant, now);
                (is_take || max.is_none_or(|max| running < max))
                    && used + work.cost <= rates[0].count
            };
            let quota = &self.quotas[name];
            let own = if self.gold.contains(&(name, work.tenant)) {
                &quota.options.plans[0].limits
            } else {
                &quota.per_tenant
            };
            assert!(fits(None, quota.max, &quota.rates), "{id} exceeds {name}");
            assert!(
                work.tenant.is_empty() || fits(Some(work.tenant), own.max, &own.rates),
                "{id} exceeds its tenant in {name}"
            );
        }
        self.starts
            .push((now, work.clone(), self.lineage(work.quota)));
        if !is_take {
            self.running.insert(id.to_owned(), work);
        }
    }

    /// Costs are at most 6, so a `least` below that makes some jobs oversized.
    fn edit(&mut self, position: usize, least: u64, random: &mut Random) -> Command {
        let parents = Vec::from_iter(
            NAMES[..position]
                .iter()
                .copied()
                .filter(|_| random.below(2) == 0),
        );
        let [max, tenant_max, plan_max] =
            [0; 3].map(|_| Some(random.below(4)).filter(|max| *max > 0));
        let mut quota = quota(NAMES[position], &parents, max, least + random.below(20));
        let [rates, plan_rates] = [0; 2].map(|_| tokens(least + random.below(30), Style::Sliding));
        (quota.per_tenant.max, quota.per_tenant.rates) = (tenant_max, rates);
        (quota.options.plans, quota.options.follow_vendor) =
            (gold(3, plan_rates), random.below(2) == 0);
        quota.options.plans[0].limits.max = plan_max;
        // Half of the edits change only numbers, which leaves most heads as they are.
        if let Some(old) = self
            .quotas
            .get(NAMES[position])
            .filter(|_| least < 6 && random.below(2) == 0)
        {
            (quota.per_tenant, quota.options) = (old.per_tenant.clone(), old.options.clone());
        }
        quota.reserve_percent = if least < 6 { 25 * random.below(2) } else { 0 };
        self.quotas.insert(NAMES[position], quota.clone());
        put(&quota)
    }

    fn command(&mut self, step: usize, cluster: &Cluster, random: &mut Random) -> Command {
        // Half of the work is for one quota, so that it has backlogs.
        let position = random.below(8).min(4) as usize;
        let (quota, tenant, cost) = (
            NAMES[position],
            TENANTS[random.below(4) as usize],
            1 + random.below(6),
        );
        let named = Some(tenant).filter(|tenant| !tenant.is_empty());
        match random.below(25) {
            24 => Command::PrepareEdit {
                quota: quota.into(),
            },
            0 => self.edit(position, 3, random),
            1 => Command::Takeover,
            2 => Command::BackOff {
                scope: named
                    .map_or(format!("cap:{quota}"), |tenant| {
                        format!("quota:{quota}/*/*/{tenant}")
                    })
                    .into(),
                for_s: cost,
            },
            3 => {
                let mut request = Box::<QuotaOverride>::default();
                (request.quota, request.tenant, request.expires_at) = (
                    quota.into(),
                    named.map(Into::into),
                    Some(cluster.now.plus_s(cost)),
                );
                (request.rates, request.max) = (
                    tokens(random.below(4), Style::Sliding),
                    named.is_none().then_some(cost as u32 % 2),
                );
                Command::OverrideQuota(request)
            }
            4 if named.is_some() => {
                let is_gold =
                    !self.gold.remove(&(quota, tenant)) && self.gold.insert((quota, tenant));
                assign(quota, tenant, is_gold.then_some("gold"))
            }
            5..=14 if !self.running.is_empty() => {
                let mut reading = VendorReading::default();
                (reading.unit, reading.limit, reading.remaining) =
                    ("tokens".into(), 5 * cost, Some(random.below(20)));
                (reading.reset_ms, reading.per_seconds) =
                    (Some(cost * 1_000), [None, Some(0), Some(2)][step % 3]);
                let mut report = vec![Attribute::Vendor(vec![reading])];
                report.extend((cost <= 3).then(|| Attribute::Refused(VendorRefusal::default())));
                completion(cluster, &self.running.pop_first().expect("a job").0).with(report)
            }
            15..=17 => {
                let mut take = Box::new(QuotaUse::new(quota));
                (take.id, take.timeout_s) = (Some(format!("take{step}").into()), 100_000);
                (take.tenant, take.costs) = (named.map(Into::into), costs("tokens", cost));
                self.waiting.insert(
                    format!("take{step}"),
                    Work {
                        quota,
                        tenant,
                        cost,
                    },
                );
                Command::UseQuota(take)
            }
            _ => {
                self.waiting.insert(
                    format!("job{step}"),
                    Work {
                        quota,
                        tenant,
                        cost,
                    },
                );
                permit(
                    &format!("job{step}"),
                    (quota, tenant),
                    cost,
                    [-1, 0, 0, 0, 0, 1][random.below(6) as usize],
                )
            }
        }
    }

    fn apply(
        &mut self,
        [cluster, twin]: &mut [Cluster; 2],
        command: Option<Command>,
    ) -> Option<Outcome> {
        twin.now = cluster.now;
        twin.apply_all(Vec::from_iter(command.clone()));
        let outcome = cluster.apply_all(Vec::from_iter(command)).pop();
        for id in std::mem::take(&mut cluster.starts) {
            self.start(&id, cluster.now);
        }
        for id in std::mem::take(&mut cluster.completions) {
            if id.starts_with("take") {
                self.start(&id, cluster.now);
            }
        }
        assert_eq!(cluster.state.check_invariants(), Ok(()));
        assert_eq!(cluster.state.digest(), twin.state.digest());
        for name in self.quotas.keys() {
            for tenant in [None, Some("t"), Some("u")] {
                let usage = cluster
                    .state
                    .quota_usage(name, tenant, cluster.now)
                    .expect("a quota");
                assert_eq!(
                    (usage.running, usage.rates[0].used),
                    self.usage(name, tenant, cluster.now),
                    "{name} {tenant:?}"
                );
            }
        }
        outcome
    }
}

#[test]
fn related_quotas_match_a_ledger_and_drain() {
    let seeds = std::env::var("FERMATA_FAMILY_SEEDS").map_or(8, |seeds| seeds.parse().unwrap());
    for seed in 0..seeds {
        println!("seed {seed}");
        let (mut random, mut ledger) = (Random(seed), Ledger::default());
        let mut pools = [LATEST; 2].map(Cluster::new);
        for step in 0..160 {
            pools[0].now = pools[0].now.plus_us(random.below(4) as i64 * 200_000);
            ledger.apply(&mut pools, None);
            let command = if (5..155).contains(&step) {
                ledger.command(step, &pools[0], &mut random)
            } else {
                ledger.edit(step % 5, 6, &mut random)
            };
            if let Some(Outcome::Refused(refusal)) = ledger.apply(&mut pools, Some(command)) {
                let too_large =
                    ["job", "take"].map(|kind| ledger.waiting.remove(&format!("{kind}{step}")));
                assert!(too_large.iter().any(Option::is_some), "{refusal:?}");
            }
            if step % 3 == 0 {
                pools[1].restart();
            }
        }
        let deadline = pools[0].now.plus_s(2_000);
        while !ledger.waiting.is_empty() {
            let command = ledger
                .running
                .pop_first()
                .map(|(id, _)| completion(&pools[0], &id));
            if command.is_none() {
                pools[0].now = pools[0]
                    .state
                    .next_deadline()
                    .filter(|at| pools[0].now < *at && *at < deadline)
                    .expect("a deadlock");
            }
            ledger.apply(&mut pools, command);
        }
    }
}
