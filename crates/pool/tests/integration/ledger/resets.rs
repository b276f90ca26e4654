//! A reset concerns the budgets that it named, through every later edit (S150).

use super::*;

fn daily() -> QuotaRate {
    budget(1_000, Period::Day, "UTC", 1)
}

fn weekly() -> QuotaRate {
    budget(1_000, Period::Week, "UTC", 1)
}

#[test]
fn parent_that_nobody_reset_keeps_its_count_when_its_month_becomes_a_week() {
    for (formats, expected) in [(Formats::of(5), 0), (LATEST, 900)] {
        for request in [
            reset("llm", None, &monthly(1)),
            reset("org", None, &daily()),
        ] {
            let (mut cluster, mut org) = (
                cluster_on(formats, 10),
                quota("org", &[monthly(1_000)], &[]),
            );
            org.per_tenant.rates = vec![daily()];
            cluster.store(&org);
            cluster.store(&quota("llm", &[monthly(1_000)], &["org"]));
            cluster.succeed(charge("llm", Some("acme"), 900));
            cluster.succeed(request);
            cluster.restart();
            org.rates = vec![weekly()];
            cluster.store(&org);
            assert_eq!(cluster.spent("org", None), expected);
        }
    }
}

#[test]
fn budget_that_replaces_another_inherits_whether_it_was_reset() {
    let month = || monthly(1_000);
    for (edits, expected) in [
        (vec![vec![daily(), weekly()]], &[0, 900][..]),
        (vec![vec![weekly(), month()]], &[0, 900]),
        (vec![vec![daily()], vec![month()]], &[0]),
        (vec![vec![daily()], vec![], vec![month()]], &[0]),
        (vec![vec![month()], vec![daily()]], &[0]),
        (vec![vec![month()], vec![daily(), month()]], &[0, 900]),
        (vec![vec![daily(), weekly(), month()]], &[0, 900, 900]),
    ] {
        let mut cluster = cluster();
        cluster.store(&quota("llm", &[daily(), month()], &[]));
        cluster.succeed(charge("llm", None, 900));
        cluster.succeed(reset("llm", None, &daily()));
        for rates in &edits {
            cluster.store(&quota("llm", rates, &[]));
        }
        let used = Vec::from_iter(cluster.budgets("llm", None).iter().map(|it| it.used));
        assert_eq!(used, expected, "{edits:?}");
    }
}

#[test]
fn reset_of_all_tenants_follows_each_to_its_next_plan() {
    let (mut cluster, mut llm) = (cluster(), Quota::new("llm"));
    llm.per_tenant.rates = vec![monthly(1_000)];
    llm.options.plans = vec![plan("weekly", &[weekly()])];
    cluster.store(&llm);
    cluster.succeed(assign("llm", "kept", Some("weekly"), None));
    for tenant in ["reset", "kept"] {
        cluster.succeed(charge("llm", Some(tenant), 900));
    }
    cluster.succeed(reset("llm", None, &monthly(1)));
    assert_eq!(cluster.spent("llm", Some("kept")), 900);
    for plans in [[Some("weekly"), None], [None, Some("weekly")]] {
        cluster.succeed(assign("llm", "reset", plans[0], None));
        cluster.succeed(assign("llm", "kept", plans[1], None));
        cluster.restart();
        assert_eq!(
            ["reset", "kept"].map(|it| cluster.spent("llm", Some(it))),
            [0, 0]
        );
    }
}

#[test]
fn forecast_ignores_what_was_reset() {
    let mut cluster = cluster();
    cluster.store(&quota("llm", &[monthly(1_000)], &[]));
    cluster.succeed(charge("llm", None, 900));
    cluster.succeed(reset("llm", None, &monthly(1)));
    let forecasts = [40, 210].map(|tokens| {
        cluster.succeed(charge("llm", None, tokens));
        let usage = &cluster.budgets("llm", None)[0];
        cluster.state.runs_out_at("llm", usage, cluster.now)
    });
    assert_eq!(forecasts, [None, Some(cluster.now.plus_s(3 * 3_600))]);
}

#[test]
fn reset_outlasts_a_plan_without_budgets() {
    for (formats, expected) in [(Formats::of(6), 900), (LATEST, 0)] {
        let (mut cluster, mut llm) = (cluster_on(formats, 10), Quota::new("llm"));
        llm.per_tenant.rates = vec![monthly(1_000), daily()];
        llm.options.plans = vec![plan("free", &[])];
        cluster.store(&llm);
        cluster.succeed(charge("llm", Some("acme"), 900));
        cluster.succeed(reset("llm", Some("acme"), &monthly(1)));
        for plan in [Some("free"), None] {
            cluster.succeed(assign("llm", "acme", plan, None));
        }
        let budgets = cluster.budgets("llm", Some("acme"));
        assert_eq!([budgets[0].used, budgets[1].used], [expected, 900]);
    }
}

/// The week began on November 30, so only a tenant whose month began before December had that day reset.
#[test]
fn reset_of_all_tenants_covers_the_own_month_of_each() {
    let tenants = ["plain", "on-20", "got-a-day", "lost-its-day"];
    for (formats, expected) in [(Formats::of(6), [0; 4]), (LATEST, [300, 0, 300, 0])] {
        let (mut cluster, mut llm) = (cluster_on(formats, 30), Quota::new("llm"));
        llm.per_tenant.rates = vec![monthly(1_000)];
        cluster.store(&llm);
        for tenant in ["on-20", "lost-its-day"] {
            cluster.succeed(assign("llm", tenant, None, Some(20)));
        }
        for tenant in tenants {
            cluster.succeed(charge("llm", Some(tenant), 300));
        }
        cluster.advance_to(noon(32));
        for _ in 0..2 {
            cluster.succeed(reset("llm", None, &monthly(1)));
        }
        cluster.succeed(assign("llm", "got-a-day", None, Some(20)));
        cluster.succeed(assign("llm", "lost-its-day", None, None));
        cluster.restart();
        llm.per_tenant.rates = vec![weekly()];
        cluster.store(&llm);
        assert_eq!(tenants.map(|it| cluster.spent("llm", Some(it))), expected);
    }
}
