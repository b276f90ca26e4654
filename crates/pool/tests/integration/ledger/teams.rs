//! The usage IDs of isolated teams that share a budget (S118, S162).

use std::sync::Arc;

use fermata_pool::access::{ApiKey, Restrictions, Role};
use fermata_pool::limits::Style;

use super::*;

const MILLION: u64 = 1_000_000;

/// The keys `a` and `a2` have tenant `a`, and `b` and `b2` have tenant `b`. Each is its own owner.
fn teams(formats: Formats, team_rates: &[QuotaRate]) -> Cluster {
    let mut cluster = cluster_on(formats, 10);
    for (number, id) in (1..).zip(["a", "a2", "b", "b2"]) {
        let mut restrictions = Restrictions::default();
        (restrictions.tenants, restrictions.reads_own) = (Some(vec![id[..1].into()]), true);
        let mut key = ApiKey {
            id: id.into(),
            owner: id.into(),
            role: Role::Submitter,
            capacity_keys: vec!["llm".into()],
            ..ApiKey::default()
        };
        key.hash[0] = number;
        let restrictions = Attribute::Restrictions(Arc::new(restrictions));
        cluster.succeed(Command::CreateKey(Arc::new(key)).with(vec![restrictions]));
    }
    let mut org = quota("org", &[monthly(200 * MILLION)], &[]);
    org.per_tenant.rates = team_rates.to_vec();
    cluster.store(&org);
    let per_minute = Length::Seconds {
        per_seconds: 60,
        style: Style::Sliding,
        burst: None,
    };
    cluster.store(&quota(
        "llm",
        &[QuotaRate::new("tokens", 90_000, per_minute)],
        &["org"],
    ));
    cluster
}

fn under(id: &str, key: &str) -> Vec<Attribute> {
    vec![Attribute::Key(key.into()), Attribute::UsageId(id.into())]
}

fn read(id: &str, key: &str, total: u64) -> Command {
    charge("llm", Some(&key[..1]), total).with(under(id, key))
}

#[test]
fn only_a_teams_own_budget_confines_its_batch() {
    for (formats, team_rates, expected) in [
        (Formats::of(5), vec![], 360_000),
        (LATEST, vec![], 240 * MILLION),
        (LATEST, vec![monthly(50 * MILLION)], 100 * MILLION),
    ] {
        let mut cluster = teams(formats, &team_rates);
        for key in ["a", "b"] {
            cluster.succeed(read(key, key, 120 * MILLION));
        }
        assert_eq!(cluster.spent("org", None), expected);
    }
}

#[test]
fn teams_with_the_same_usage_id_are_each_charged_once() {
    let mut cluster = teams(Formats::of(5), &[monthly(MILLION)]);
    cluster.succeed(read("batch", "a", 100));
    cluster.apply(Command::RaiseFormat { to: 6 });
    let permit = Command::Submit(Box::new(job("j").with([Limit::quota("llm")]).0));
    cluster.apply(permit.with(vec![
        Attribute::Key("b".into()),
        Attribute::Confirm,
        Attribute::Tenant("b".into()),
        Attribute::Costs(costs("tokens", 5)),
    ]));
    let completion = Command::Completed {
        job: "j".into(),
        attempt: 1,
        code: 0,
        description: "".into(),
        from: None,
    };
    cluster.apply(completion.with(under("batch", "b")));
    let spent = |cluster: &Cluster| ["a", "b"].map(|it| cluster.spent("org", Some(it)));
    assert_eq!(spent(&cluster), [100, 5]);
    for (key, total) in [("b2", 70), ("b", 70), ("a2", 110), ("a", 110)] {
        cluster.succeed(read("batch", key, total));
        cluster.restart();
    }
    assert_eq!(spent(&cluster), [110, 70]);
    // An admin may use both records, and gets that of the tenant that it names.
    cluster.succeed(charge("llm", Some("b"), 75).with(vec![Attribute::UsageId("batch".into())]));
    assert_eq!(spent(&cluster), [110, 75]);
}

#[test]
fn isolated_keys_are_indexed_by_quota_and_tenant() {
    let mut cluster = teams(LATEST, &[]);
    for (revoked, tenants) in [("a", &["a", "b"][..]), ("a2", &["b"])] {
        cluster.apply(Command::RevokeKey {
            key: revoked.into(),
        });
        let expected = Vec::from_iter(tenants.iter().map(|tenant| ("llm", Some(*tenant))));
        assert_eq!(Vec::from_iter(cluster.state.isolated_uses("org")), expected);
        cluster.restart();
        assert_eq!(Vec::from_iter(cluster.state.isolated_uses("llm")), expected);
    }
}
