//! A batch equals its items sent alone, under a parent with budgets, a plan and a reserve (S167, S168).

use std::collections::BTreeSet;

use fermata_pool::command::{PermitBatch, TakeBatch};
use fermata_pool::limits::Style;
use fermata_pool::outcome::Refusal;
use fermata_pool::snapshot::Row;

use super::*;
use crate::families::callers::{completion, permit, tokens};
use crate::many_tenants::rows::Random;

const SEEDS: u64 = 12;
const DENIED: Outcome = Outcome::Refused(Refusal::RateLimited);
/// Includes none, an invalid one, and two that differ only beyond the inline prefixes of keys.
const TENANTS: [&str; 7] = [
    "",
    "a",
    "a",
    "gold",
    "\n",
    "a-long-tenant-name-1",
    "a-long-tenant-name-2",
];

fn random_family(random: &mut Random) -> [Quota; 2] {
    let mut rate = |least: u64| {
        let style = [Style::Sliding, Style::Fixed, Style::TokenBucket][random.below(3) as usize];
        tokens(least + random.below(least), style)
    };
    let mut parent = quota("p", &[monthly(1_500)], &[]);
    parent.rates.extend(rate(80));
    (parent.max, parent.reserve_percent) = (Some(12), 20);
    parent.per_tenant.rates = vec![monthly(250)];
    parent.options.plans = vec![plan("gold", &rate(15))];
    let mut child = quota("q", &rate(80), &["p"]);
    (child.per_tenant.rates, child.queue) = (rate(20), 6);
    [parent, child]
}

fn random_work(random: &mut Random) -> Vec<(&'static str, u64)> {
    let work = (0..=random.below(12)).map(|_| {
        (
            TENANTS[random.below(7) as usize],
            [0, 2, 3, 4, 5, 9, 14, 5_000][random.below(8) as usize],
        )
    });
    work.collect()
}

/// The takes as one batch, and alone.
fn takes(id: &str, priority: i8, work: &[(&str, u64)]) -> (Command, Vec<Command>) {
    let mut take = QuotaUse::new("q");
    (take.id, take.priority, take.costs) = (Some(id.into()), priority, costs("tokens", 1));
    let (mut batch, mut alone) = (TakeBatch::new(take.clone()), Vec::new());
    for (position, &(tenant, cost)) in work.iter().enumerate() {
        take.id = Some(format!("{id}-{position}").into());
        take.tenant = (!tenant.is_empty()).then(|| tenant.into());
        take.costs = costs("tokens", cost);
        batch.push(&take);
        alone.push(Command::UseQuota(Box::new(take.clone())));
    }
    (Command::TakeBatch(Box::new(batch)), alone)
}

/// Every row but the receipts and the header, which has their digest.
fn state(cluster: &mut Cluster) -> Vec<String> {
    let mut rows = vec![format!("{:?}", cluster.state.stats())];
    cluster.state.begin_walk().expect("no other walk");
    while cluster.state.walk(100, &mut |row| {
        if !matches!(
            row,
            Row::Receipt(..) | Row::BatchGrants(..) | Row::Header { .. }
        ) {
            rows.push(format!("{row:?}"));
        }
    }) {}
    rows
}

fn refusal(outcome: &Outcome) -> Option<&Refusal> {
    match outcome {
        Outcome::Refused(refusal) => Some(refusal),
        _ => None,
    }
}

fn random_permits(step: u64, priority: i8, random: &mut Random) -> Vec<Command> {
    let has_maximum = random.below(2) == 0;
    let work = random_work(random).into_iter().enumerate();
    Vec::from_iter(work.map(|(position, (tenant, cost))| {
        let mut command = permit(
            &format!("j{step}-{position}"),
            ("q", tenant),
            cost,
            priority,
        );
        if has_maximum && let Command::With { attributes, .. } = &mut command {
            attributes.push(Attribute::CostsMax(costs("tokens", cost * 2).into()));
        }
        command
    }))
}

#[test]
fn batch_equals_its_items_sent_alone() {
    let (mut results, mut combined) = (BTreeSet::new(), 0);
    for seed in 0..SEEDS {
        let (mut random, mut clusters) = (Random(seed), [(); 2].map(|()| cluster_on(LATEST, 3)));
        for step in 0..60 {
            let edit = (step % 20 == 0).then(|| random_family(&mut random));
            let pause_s = [0, 1, 3, 6, 70, DAY_S][random.below(6) as usize];
            for cluster in &mut clusters {
                cluster.now = cluster.now.plus_s(pause_s);
                edit.iter().flatten().for_each(|quota| cluster.store(quota));
                cluster.succeed(assign("p", "gold", Some("gold"), None));
            }
            let ([batched, single], priority) = (&mut clusters, random.below(3) as i8 - 1);
            let (batch, alone) = takes(&format!("t{step}"), priority, &random_work(&mut random));
            let mut permits = random_permits(step, priority, &mut random);
            for job in std::mem::take(&mut single.starts) {
                permits.push(
                    completion(single, &job)
                        .with(vec![Attribute::Costs(costs("tokens", random.below(6)))]),
                );
            }
            let (batches, count) = (PermitBatch::combine(permits.clone()), alone.len());
            combined += permits.len() - batches.len();

            let outcomes = batched.apply_all([vec![batch], batches].concat());
            let expected = single.apply_all([alone, permits].concat());
            let place = format!("seed {seed}, step {step}");
            assert!(
                outcomes
                    .iter()
                    .map(refusal)
                    .eq(expected.iter().map(refusal)),
                "{place}: {outcomes:?} {expected:?}"
            );
            assert_eq!(outcomes[count..], expected[count..], "{place}");
            results.extend(
                outcomes[..count]
                    .iter()
                    .map(|outcome| refusal(outcome).map(Refusal::code)),
            );
            if step % 10 == 9 {
                assert_eq!(state(batched), state(single), "{place}");
                batched.restart();
            }
        }
    }
    assert_eq!(
        Vec::from_iter(results),
        [None, Some("invalid_request"), Some("rate_limited")]
    );
    assert!(combined > 1_000, "{combined}");
}

fn cluster_with_ten_tokens() -> Cluster {
    let mut cluster = cluster_on(LATEST, 3);
    cluster.store(&quota("q", &tokens(10, Style::Sliding), &[]));
    cluster
}

#[test]
fn repeat_reports_the_first_outcomes_and_charges_nothing() {
    let mut cluster = cluster_with_ten_tokens();
    let mut work = vec![("a", 6), ("b", 6), ("c", 11)];
    work.extend([("d", 5); 6].into_iter().chain([("e", 4)]));
    let (batch, _) = takes("t", 0, &work);
    let first = cluster.apply_all(vec![batch.clone()]);
    assert_eq!(
        [&first[0], &first[1], &first[9]],
        [&Outcome::Done, &DENIED, &Outcome::Done]
    );
    assert_eq!(
        refusal(&first[2]).map(Refusal::code),
        Some("invalid_request")
    );

    cluster.restart();
    cluster.now = cluster.now.plus_s(30);
    assert_eq!(cluster.apply_all(vec![batch]), first);
    assert_eq!(cluster.state.usage_totals("cap:q").unwrap().starts, 2);
    work[9].1 = 3;
    assert_eq!(
        cluster.apply_all(vec![takes("t", 0, &work).0]),
        vec![Outcome::Refused(Refusal::IdConflict); 10]
    );

    cluster.now = cluster.now.plus_s(30 * DAY_S);
    cluster.apply_all(Vec::new());
    assert_eq!(cluster.state.memory().receipt_bytes, 0);
}

#[test]
fn batch_without_a_grant_is_tried_again() {
    let mut cluster = cluster_with_ten_tokens();
    cluster.succeed(charge("q", None, 10));
    let (batch, _) = takes("t", 0, &[("a", 6), ("b", 6)]);
    assert_eq!(cluster.apply_all(vec![batch.clone()]), [DENIED, DENIED]);
    cluster.now = cluster.now.plus_s(30);
    assert_eq!(cluster.apply_all(vec![batch]), [Outcome::Done, DENIED]);
}

#[test]
fn malformed_batch_or_older_format_rejects_every_item() {
    for (mut cluster, count, outcomes) in [
        (cluster_with_ten_tokens(), 0, 1),
        (cluster_with_ten_tokens(), 1_001, 1_000),
        (cluster_on(Formats::of(4), 3), 2, 2),
    ] {
        let results = cluster.apply_all(vec![takes("t", 0, &vec![("a", 0); count]).0]);
        let codes = Vec::from_iter(results.iter().filter_map(refusal).map(Refusal::code));
        assert_eq!(codes, vec!["invalid_request"; outcomes]);
    }
}
