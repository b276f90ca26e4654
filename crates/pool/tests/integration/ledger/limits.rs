//! The ledger's bounds, and reads in bounded steps (S148, S153).

use fermata_pool::ledger::TENANTS_PER_MONTH_MAX;
use fermata_pool::memory::BUDGET_BYTES_MIN;
use fermata_pool::query::HistoryOptions;

use super::*;

pub(super) fn fill(cluster: &mut Cluster, quota: &str, tenants: Range<u32>) {
    for part in Vec::from_iter(tenants).chunks(1_000) {
        let charges = part
            .iter()
            .map(|it| charge(quota, Some(&format!("t{it}")), 3));
        cluster.apply_all(charges.collect());
    }
}

#[test]
fn many_tenants_of_several_children_are_exact_and_read_in_steps() {
    let mut cluster = cluster();
    cluster.store(&recording("org", &[]));
    for child in ["a", "b", "c"] {
        cluster.store(&quota(child, &[], &["org"]));
        fill(&mut cluster, child, 0..10_500);
    }
    let (state, now) = (&cluster.state, cluster.now);
    let options = HistoryOptions {
        tenants_max: Some(10_000),
        ..HistoryOptions::default()
    };
    let scan = state.begin_usage(
        "cap:org",
        (november(), Resolution::Day),
        Some(&|_| true),
        &options,
        now,
    );
    let (mut scan, mut steps) = (scan.unwrap(), 1);
    while state.continue_usage(&mut scan, &|_| true, &mut |_| None) {
        steps += 1;
    }
    assert!(steps >= 31_500 / 250, "{steps}");
    scan.rank();
    let cut = state.finish_usage(scan, now);
    assert_eq!(
        (cut.other.units_of("tokens"), gaps(&cut)),
        (500 * 9, vec![Gap::Limit])
    );
    let all = cluster.report("org", november());
    assert_eq!(
        (all.tenants.len(), all.other.starts, gaps(&all)),
        (10_500, 0, vec![])
    );
    assert!(all.tenants.iter().all(|it| it.1.units_of("tokens") == 9));
}

#[test]
fn tenants_beyond_the_monthly_limit_are_marked_and_keep_their_budgets() {
    let mut cluster = cluster();
    let mut llm = Quota::new("llm");
    llm.per_tenant.rates = vec![monthly(10)];
    cluster.store(&llm);
    fill(&mut cluster, "llm", 0..TENANTS_PER_MONTH_MAX + 5);
    let report = cluster.report("llm", november());
    assert_eq!((report.other.starts, gaps(&report)), (5, vec![Gap::Full]));
    assert_eq!(tokens(&report), u64::from(TENANTS_PER_MONTH_MAX + 5) * 3);
    llm.per_tenant.rates = vec![budget(10, Period::Month, "UTC", 5)];
    cluster.store(&llm);
    let last = format!("t{}", TENANTS_PER_MONTH_MAX + 4);
    assert_eq!(
        ["t0", &last].map(|it| cluster.spent("llm", Some(it))),
        [3, 3]
    );
    cluster.advance_to(noon(40));
    cluster.succeed(charge("llm", Some(&last), 3));
    let december = cluster.report("llm", period_at(("UTC@5", Period::Month), cluster.now));
    assert_eq!((december.tenants.len(), gaps(&december)), (1, vec![]));
}

#[test]
fn ledger_counts_in_the_memory_budget_and_prefers_known_tenants() {
    let mut cluster = cluster();
    cluster.apply(Command::SetMemoryBudget {
        bytes: BUDGET_BYTES_MIN,
    });
    cluster.store(&recording("llm", &[]));
    fill(&mut cluster, "llm", 0..3_000);
    let memory = cluster.state.memory();
    assert_eq!(memory.used_bytes, memory.ledger_bytes);
    assert!(
        memory.ledger_bytes.abs_diff(BUDGET_BYTES_MIN / 4) < 2_000,
        "{memory:?}"
    );
    assert_eq!(gaps(&cluster.report("llm", november())), [Gap::Full]);
    cluster.advance_to(noon(11));
    fill(&mut cluster, "llm", 0..1_000);
    let today = cluster.report("llm", period_at(("UTC", Period::Day), cluster.now));
    assert_eq!((today.tenants.len(), gaps(&today)), (1_000, vec![]));
}
