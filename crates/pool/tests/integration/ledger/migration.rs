//! The rise from format 4 (S155).

use fermata_pool::snapshot::Row;

use super::limits::fill;
use super::*;

const ZONE: &str = "America/Los_Angeles";

fn family(cluster: &mut Cluster, starts_on: u8) {
    let mut org = quota(
        "org",
        &[budget(1 << 30, Period::Month, ZONE, starts_on)],
        &[],
    );
    org.per_tenant.rates = org.rates.clone();
    cluster.store(&org);
    cluster.store(&quota("llm", &[], &["org"]));
}

fn counts(cluster: &Cluster) -> Vec<u64> {
    let holders = [None, Some("t0"), Some("t1"), Some("t2999")];
    Vec::from(holders.map(|tenant| cluster.spent("org", tenant)))
}

#[test]
fn upgrade_changes_no_count_and_takes_bounded_steps() {
    let mut cluster = cluster_on(Formats::of(4), 8);
    family(&mut cluster, 1);
    for day in 8..=10 {
        cluster.advance_to(noon(day));
        fill(&mut cluster, "llm", 0..3_000);
    }
    cluster.succeed(reset("org", Some("t0"), &monthly(1)));
    cluster.apply(submit("unconfirmed", "llm", Some("t1"), 40));
    cluster.apply(submit("active", "llm", Some("t1"), 500));
    cluster.apply(Command::Started {
        job: "active".into(),
        attempt: 1,
        from: None,
    });
    assert_eq!(counts(&cluster), [27_540, 0, 549, 9]);

    cluster.upgrade(LATEST);
    let month = period_at((ZONE, Period::Month), cluster.now);
    assert_eq!(gaps(&cluster.report("org", month.clone())), [Gap::Expired]);
    let mut steps = 0;
    while cluster.state.has_maintenance() {
        assert_eq!(counts(&cluster), [27_540 + steps, 0, 549, 9 + steps]);
        cluster.succeed(charge("llm", Some("t2999"), 1));
        cluster.restart();
        steps += 1;
    }
    assert!((18..100).contains(&steps), "{steps}");
    cluster.settle("active", 100);
    cluster.settle("unconfirmed", 4);
    // This edit reloads every budget from the ledger.
    family(&mut cluster, 2);
    assert_eq!(counts(&cluster), [27_104 + steps, 0, 113, 9 + steps]);
    for name in ["org", "llm"] {
        let report = cluster.report(name, month.clone());
        assert_eq!((tokens(&report), gaps(&report)), (27_104 + steps, vec![]));
        assert_eq!((report.tenants.len(), report.other.starts), (3_000, 0));
    }
    cluster.state.begin_walk().unwrap();
    while cluster.state.walk(1_000, &mut |row| {
        assert!(!matches!(row, Row::UsageDay(..) | Row::DailyTotal(..)));
    }) {}
}

#[test]
fn months_that_the_history_had_cut_are_marked() {
    let mut cluster = cluster_on(Formats::of(4), 1);
    cluster.store(&quota("llm", &[monthly(1 << 30)], &[]));
    for day in 1..=45 {
        cluster.advance_to(noon(day));
        cluster.succeed(charge("llm", Some("a"), 1));
    }
    cluster.upgrade(LATEST);
    cluster.advance_to(noon(100));
    let november = cluster.report("llm", november());
    assert_eq!(
        (tokens(&november), gaps(&november)),
        (21, vec![Gap::Expired])
    );
    let december = cluster.report("llm", period_at(("UTC", Period::Month), noon(45)));
    assert_eq!(
        (december.tenants[0].1.starts, gaps(&december)),
        (15, vec![])
    );
}

#[test]
fn new_ancestor_counts_what_a_family_spent_before_the_upgrade_once() {
    let mut cluster = cluster_on(Formats::of(4), 8);
    family(&mut cluster, 1);
    cluster.succeed(charge("llm", Some("a"), 900));
    cluster.upgrade(LATEST);
    cluster.advance_to(noon(9));
    cluster.store(&quota("llm", &[], &[]));
    cluster.store(&quota("llm", &[], &["org"]));
    cluster.store(&quota("top", &[monthly(1_000)], &[]));
    cluster.store(&quota("org", &[monthly(1_000)], &["top"]));
    assert_eq!(["org", "top"].map(|it| cluster.spent(it, None)), [900, 900]);
}

#[test]
fn spending_before_the_upgrade_is_listed_under_the_quota_that_was_charged() {
    let mut cluster = cluster_on(Formats::of(4), 8);
    family(&mut cluster, 1);
    cluster.store(&quota("team", &[monthly(1 << 30)], &["org"]));
    cluster.store(&quota("chat", &[], &["llm", "team"]));
    for day in [9, 10] {
        cluster.advance_to(noon(day));
        for (name, cost) in [("chat", 1_000), ("llm", 100), ("org", 10)] {
            cluster.succeed(charge(name, Some("a"), cost));
            cluster.succeed(charge(name, None, cost));
        }
    }
    cluster.upgrade(LATEST);
    cluster.succeed(charge("chat", Some("a"), 1));
    let month = period_at((ZONE, Period::Month), cluster.now);
    // By the later day, the days are merged into months.
    for day in [11, 100] {
        cluster.advance_to(noon(day));
        let spent = |owner| {
            let spending =
                cluster
                    .state
                    .spending(owner, &month, &[month.start, month.end], cluster.now);
            Vec::from_iter(
                spending
                    .quotas
                    .values()
                    .map(|counts| counts.units_of("tokens")),
            )
        };
        let tenant = "a".into();
        assert_eq!(spent(("org", None)), [4_001, 400, 40, 0]);
        assert_eq!(spent(("org", Some(&tenant))), [2_001, 200, 20, 0]);
        assert_eq!(spent(("team", None)), [4_001, 0]);
        // Without a rate of tokens, it had no copy of its child's.
        assert_eq!(spent(("llm", None)), [1, 400]);
    }
}
