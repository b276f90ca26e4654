//! What a budget counts across edits, resets, settlements and credits (S149–S152).

use std::sync::Arc;

use fermata_pool::access::{ApiKey, Restrictions, Role};
use fermata_pool::limits::Style;
use fermata_pool::outcome::Refusal;

use super::*;

fn per_minute(unit: &str, count: u64) -> QuotaRate {
    let length = Length::Seconds {
        per_seconds: 60,
        style: Style::Sliding,
        burst: None,
    };
    QuotaRate::new(unit, count, length)
}

#[test]
fn budget_that_moves_to_a_parent_or_to_tenants_starts_with_what_was_spent() {
    let mut cluster = cluster();
    cluster.store(&quota("llm", &[monthly(1_000)], &[]));
    cluster.succeed(charge("llm", Some("acme"), 900));
    cluster.advance_to(noon(12));
    let mut org = quota("org", &[monthly(1_000)], &[]);
    cluster.store(&org);
    cluster.store(&quota("llm", &[], &["org"]));
    assert_eq!(cluster.spent("org", None), 900);

    org.per_tenant.rates = vec![monthly(950)];
    cluster.store(&org);
    assert_eq!(
        Vec::from_iter(cluster.state.quota_tenants("org", "")),
        ["acme".into()]
    );
    assert_eq!(cluster.spent("org", Some("acme")), 900);
    assert!(!cluster.admits("llm", Some("acme"), 51));
    assert!(cluster.admits("llm", Some("acme"), 50));
}

#[test]
fn leaving_and_rejoining_a_parent_counts_each_charge_once() {
    let mut cluster = cluster();
    cluster.store(&quota("org", &[monthly(1_000)], &[]));
    for (parents, expected) in [(&["org"][..], 100), (&[], 100), (&["org"], 300)] {
        cluster.store(&recording("llm", parents));
        cluster.succeed(charge("llm", None, 100));
        assert_eq!(cluster.spent("org", None), expected);
    }
    cluster.succeed(Command::DeleteQuota {
        quota: "llm".into(),
        if_revision: None,
    });
    cluster.store(&quota(
        "org",
        &[budget(1_000, Period::Month, "UTC", 5)],
        &[],
    ));
    assert_eq!(cluster.spent("org", None), 300);
}

#[test]
fn reset_outlasts_a_change_of_plan_period_or_billing_day() {
    let mut cluster = cluster();
    let mut llm = quota("llm", &[monthly(9_000)], &[]);
    llm.per_tenant.rates = vec![monthly(1_000)];
    llm.options.plans = vec![plan("weekly", &[budget(500, Period::Week, "UTC", 1)])];
    cluster.store(&llm);
    cluster.succeed(charge("llm", Some("acme"), 5_000));
    cluster.succeed(reset("llm", Some("acme"), &monthly(1)));
    cluster.succeed(charge("llm", Some("acme"), 7));
    for (plan, day) in [(None, Some(3)), (Some("weekly"), None), (None, None)] {
        cluster.succeed(assign("llm", "acme", plan, day));
        assert_eq!(cluster.spent("llm", Some("acme")), 7);
    }
    assert_eq!(cluster.spent("llm", None), 5_007);
    assert_eq!(tokens(&cluster.report("llm", november())), 5_007);
}

#[test]
fn reset_of_a_day_leaves_the_month_through_an_edit() {
    let mut cluster = cluster();
    let daily = budget(100, Period::Day, "UTC", 1);
    cluster.store(&quota("llm", &[monthly(1_000), daily.clone()], &[]));
    cluster.succeed(charge("llm", None, 80));
    cluster.succeed(reset("llm", None, &daily));
    cluster.store(&quota(
        "llm",
        &[budget(1_000, Period::Month, "UTC", 5), daily],
        &[],
    ));
    let used = Vec::from_iter(cluster.budgets("llm", None).iter().map(|it| it.used));
    assert_eq!(used, [80, 0]);
}

#[test]
fn settlement_corrects_what_was_charged_after_rates_are_reordered() {
    let mut cluster = cluster();
    let mut rates = [
        per_minute("tokens", 9_000),
        monthly(9_000),
        per_minute("requests", 9),
    ];
    cluster.store(&quota("llm", &rates, &[]));
    cluster.apply(submit("call", "llm", None, 3_000));
    rates.rotate_left(1);
    cluster.store(&quota("llm", &rates, &[]));
    cluster.settle("call", 100);
    let used = Vec::from_iter(cluster.budgets("llm", None).iter().map(|it| it.used));
    assert_eq!(used, [100, 1, 100]);
}

#[test]
fn settlement_corrects_the_old_parent_and_takes_nothing_from_the_new_one() {
    let mut cluster = cluster();
    for name in ["old", "new"] {
        cluster.store(&quota(
            name,
            &[monthly(9_000), per_minute("tokens", 9_000)],
            &[],
        ));
    }
    cluster.store(&quota("llm", &[], &["old"]));
    cluster.succeed(charge("new", None, 500));
    cluster.apply(submit("call", "llm", None, 3_000));
    cluster.store(&quota("llm", &[], &["new"]));
    cluster.settle("call", 100);
    for (name, expected) in [("old", [100, 100]), ("new", [600, 500])] {
        let used = Vec::from_iter(cluster.budgets(name, None).iter().map(|it| it.used));
        assert_eq!(used, expected, "{name}");
        assert_eq!(tokens(&cluster.report(name, november())), expected[0]);
    }
}

#[test]
fn unit_is_recorded_after_its_last_rate_or_parent_is_removed() {
    let mut cluster = cluster();
    cluster.store(&quota("org", &[monthly(1_000)], &[]));
    cluster.store(&quota("llm", &[], &["org"]));
    cluster.apply(submit("call", "llm", None, 300));
    cluster.store(&quota("llm", &[], &[]));
    cluster.store(&quota("org", &[], &[]));
    cluster.restart();
    cluster.settle("call", 20);
    cluster.succeed(charge("org", None, 5));
    assert!(cluster.admits("llm", None, 7));
    cluster.store(&quota("llm", &[monthly(1_000)], &[]));
    assert_eq!(cluster.spent("llm", None), 27);

    let mut request = Box::new(QuotaUse::new("org"));
    request.costs = costs("token", 1);
    let Outcome::Refused(Refusal::Invalid(error)) = cluster.apply(Command::UseQuota(request))
    else {
        panic!("an unknown unit was accepted");
    };
    assert_eq!(error.allowed, "one of the quota's units: requests, tokens");
}

#[test]
fn unit_without_a_rate_is_recorded_only_where_a_cost_names_it() {
    let mut cluster = cluster();
    let mut llm = recording("llm", &[]);
    llm.units.insert(0, "images".into());
    cluster.store(&llm);
    cluster.succeed(charge("llm", Some("a"), 5));
    let total = cluster.report("llm", november()).total.counts;
    let units = ["images", "requests", "tokens"].map(|it| total.units_of(it));
    assert_eq!(units, [0, 1, 5]);
}

#[test]
fn credit_for_an_ancestors_budget_names_that_ancestor() {
    let mut cluster = cluster();
    cluster.store(&quota("org", &[monthly(1_000)], &[]));
    cluster.store(&quota("llm", &[], &["org"]));
    let request = Command::CreditQuota(credit("llm", None, &monthly(5), "order"));
    let Outcome::Refused(Refusal::Invalid(error)) = cluster.apply(request) else {
        panic!("the credit was accepted");
    };
    assert_eq!(
        error.allowed,
        "\"org\", because the budget belongs to that parent quota"
    );
}

#[test]
fn confined_charge_stays_confined_when_a_parent_gains_a_budget() {
    let mut cluster = cluster();
    let restrictions = Restrictions {
        tenants: Some(vec!["acme".into()]),
        ..Restrictions::default()
    };
    let key = ApiKey {
        id: "k".into(),
        owner: "k".into(),
        role: Role::Submitter,
        ..ApiKey::default()
    };
    let restrictions = Attribute::Restrictions(Arc::new(restrictions));
    cluster.apply(Command::CreateKey(Arc::new(key)).with(vec![restrictions]));
    cluster.store(&recording("org", &[]));
    let mut llm = quota("llm", &[], &["org"]);
    llm.per_tenant.rates = vec![monthly(100)];
    cluster.store(&llm);
    cluster.succeed(charge("llm", Some("acme"), 1_000_000).with(vec![Attribute::Key("k".into())]));
    cluster.store(&quota("top", &[monthly(1_000)], &[]));
    cluster.store(&quota("org", &[monthly(1_000)], &["top"]));
    assert_eq!(["org", "top"].map(|it| cluster.spent(it, None)), [100, 100]);
    assert_eq!(cluster.spent("llm", Some("acme")), 1_000_000);
    assert_eq!(tokens(&cluster.report("org", november())), 1_000_000);
}

#[test]
fn credit_adds_to_any_plan_for_one_period_and_is_safe_to_repeat() {
    let mut cluster = cluster();
    let mut llm = Quota::new("llm");
    llm.per_tenant.rates = vec![monthly(100)];
    llm.options.plans = vec![plan("gold", &[monthly(1_000)])];
    cluster.store(&llm);
    cluster.succeed(charge("llm", Some("acme"), 100));
    cluster.apply(submit("waits", "llm", Some("acme"), 30));
    let request = credit("llm", Some("acme"), &monthly(50), "ticket");
    for _ in 0..2 {
        cluster.succeed(Command::CreditQuota(request.clone()));
        cluster.restart();
    }
    assert_eq!(cluster.starts, ["waits"]);
    let other = Command::CreditQuota(credit("llm", Some("acme"), &monthly(51), "ticket"));
    assert_eq!(cluster.apply(other), Outcome::Refused(Refusal::IdConflict));
    let limit = |cluster: &Cluster| cluster.budgets("llm", Some("acme"))[0].limit;
    assert_eq!(limit(&cluster), 150);
    cluster.succeed(assign("llm", "acme", Some("gold"), None));
    assert_eq!(limit(&cluster), 1_050);
    assert_eq!(cluster.state.next_deadline(), Some(november().end));
    cluster.tick();
    assert_eq!(limit(&cluster), 1_000);
}

#[test]
fn bad_credit_changes_nothing() {
    let mut cluster = cluster();
    cluster.store(&quota("llm", &[monthly(100), per_minute("tokens", 9)], &[]));
    let weekly = budget(5, Period::Week, "UTC", 1);
    for (second, field) in [
        (per_minute("tokens", 5), "rates[1]"),
        (weekly, "rates[1]"),
        (monthly(0), "rates[1].count"),
    ] {
        let mut request = credit("llm", None, &monthly(5), "id");
        request.rates.push(second);
        let Outcome::Refused(Refusal::Invalid(error)) =
            cluster.apply(Command::CreditQuota(request))
        else {
            panic!("{field} was accepted");
        };
        assert_eq!(
            (&*error.field, cluster.budgets("llm", None)[0].limit),
            (field, 100)
        );
    }
}

#[test]
fn one_plan_serves_every_billing_day() {
    let mut cluster = cluster_on(LATEST, 1);
    let mut llm = Quota::new("llm");
    llm.per_tenant.rates = vec![budget(1_000, Period::Month, "America/Los_Angeles", 1)];
    cluster.store(&llm);
    for day in 1..=31 {
        cluster.succeed(assign("llm", &format!("t{day}"), None, Some(day)));
    }
    for today in 1..=30 {
        cluster.advance_to(noon(today));
        for day in 1..=31 {
            let tenant = format!("t{day}");
            cluster.succeed(charge("llm", Some(&tenant), 1));
            let start = Some(day.min(30)).filter(|start| *start <= today);
            assert_eq!(
                cluster.spent("llm", Some(&tenant)),
                today + 1 - start.unwrap_or(1)
            );
        }
    }
}

#[test]
fn deletion_frees_the_tenants_but_keeps_their_spending() {
    let mut cluster = cluster();
    let mut llm = quota("llm", &[], &[]);
    let month = monthly(1_000);
    llm.per_tenant.rates = vec![month.clone(), per_minute(&month.unit, 900)];
    cluster.store(&llm);
    for tenant in ["idle", "paused"] {
        cluster.succeed(charge("llm", Some(tenant), 900));
    }
    // A tenant with a backoff has buckets instead of a row.
    let scope = llm.window_id(&month, Some("paused")).into();
    cluster.succeed(Command::BackOff { scope, for_s: 1 });
    assert_eq!(cluster.state.tenant_memory("llm").unwrap().tenants, 1);
    cluster.succeed(Command::DeleteQuota {
        quota: "llm".into(),
        if_revision: None,
    });
    cluster.advance_to(cluster.now.plus_s(2));
    assert_eq!(cluster.state.tenant_memory("llm").unwrap().used_bytes, 0);
    assert_eq!(cluster.state.windows("", cluster.now).count(), 0);

    cluster.store(&llm);
    for tenant in [Some("idle"), Some("paused")] {
        assert_eq!(cluster.spent("llm", tenant), 900);
        assert!(!cluster.admits("llm", tenant, 101));
        assert!(cluster.admits("llm", tenant, 100));
    }
}
