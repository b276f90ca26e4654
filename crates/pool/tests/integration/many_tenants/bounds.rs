//! A quota that reaches the bound on its tenants affects only itself (S121).

use super::{permit, put, take, tokens};
use crate::quotas::harness::{Cluster, LATEST, job};
use fermata_pool::command::Command;
use fermata_pool::limits::{Limit, Style};
use fermata_pool::memory::BUDGET_BYTES_MIN;
use fermata_pool::outcome::{Outcome, Refusal};

fn cluster(style: Style) -> Cluster {
    let mut cluster = Cluster::new(LATEST);
    cluster.apply(Command::SetMemoryBudget {
        bytes: BUDGET_BYTES_MIN,
    });
    for name in ["big", "other", "second", "third"] {
        cluster.apply(put(name, &[tokens(100_000, 3_600, style)]));
    }
    cluster
}

fn full() -> Outcome {
    Outcome::Refused(Refusal::TenantsFull {
        quota: "big".into(),
    })
}

#[test]
fn full_quota_rejects_only_its_new_tenants() {
    let mut cluster = cluster(Style::Fixed);
    assert_eq!(cluster.fill("big", 0..900), 900);
    let memory = cluster.state.tenant_memory("big").unwrap();
    assert!(memory.is_nearly_full() && !memory.is_full(), "{memory:?}");
    assert_eq!(memory.limit_bytes, BUDGET_BYTES_MIN / 5);
    let all = cluster.state.memory();
    assert_eq!(all.used_bytes, memory.used_bytes + all.ledger_bytes);

    assert!(cluster.fill("big", 900..2_000) < 200);
    let without_cost = job("b").with([Limit::quota("big")]).tenant("new").submit();
    for command in [
        take("big", 5_000, 1),
        permit("a", "big", 5_000, 1),
        without_cost,
    ] {
        assert_eq!(cluster.apply(command), full());
    }
    assert_eq!(cluster.fill("big", 0..900), 900);
    assert_eq!(cluster.fill("other", 0..500), 500);
    assert!(matches!(cluster.apply(job("c").submit()), Outcome::Job(_)));

    let reset = Command::Reset {
        scope: "cap:big".into(),
    };
    assert_eq!(
        cluster.apply_all(vec![reset, take("big", 5_000, 1)])[1],
        Outcome::Done
    );
    assert_eq!(cluster.used_by("big", 7), 0);
    assert_eq!(cluster.finish_maintenance(), 2);
    cluster.now = cluster.now.plus_s(3_600);
    cluster.apply_all(Vec::new());
    assert_eq!(cluster.state.memory().tenant_bytes, 0);
}

#[test]
fn sliding_history_stops_only_the_tenants_that_store_the_most() {
    let mut cluster = cluster(Style::Sliding);
    cluster.fill("big", 0..100);
    for _ in 0..100 {
        cluster.now = cluster.now.plus_s(1);
        cluster.fill("big", 0..50);
    }
    assert_eq!(cluster.apply(take("big", 0, 1)), full());
    assert!(
        cluster
            .state
            .memory()
            .tenant_bytes
            .abs_diff(BUDGET_BYTES_MIN / 5)
            < 100
    );
    assert_eq!(cluster.fill("big", 50..100), 50);
    assert_eq!(cluster.fill("other", 0..100), 100);
}

#[test]
fn two_full_quotas_leave_a_third_its_share_and_a_fourth_half() {
    let mut cluster = cluster(Style::Fixed);
    let admitted =
        ["big", "second", "third", "other"].map(|quota| cluster.fill(quota, 1_000..2_000));
    assert_eq!(admitted, [985, 985, 985, 492]);
}

#[test]
fn edits_that_tenants_have_yet_to_see_are_bounded() {
    let mut cluster = cluster(Style::Fixed);
    cluster.fill("big", 0..100);
    let edit = |count| put("big", &[tokens(count, 3_600, Style::Fixed)]);
    let outcomes = cluster.apply_all((1..=257).map(edit).collect());
    assert!(matches!(
        &outcomes[255..],
        [
            Outcome::Stored { .. },
            Outcome::Refused(Refusal::Invalid(_))
        ]
    ));
    assert_eq!(cluster.finish_maintenance(), 1);
    assert!(matches!(cluster.apply(edit(257)), Outcome::Stored { .. }));
    assert_eq!(cluster.used_by("big", 99), 1);
}
