//! What named quotas store (S84, S86). The cases and the model cover their decisions.

use super::harness::{Cluster, LATEST, job};
use fermata_pool::command::{Command, Settings};
use fermata_pool::limits::{Limit, Style};
use fermata_pool::named_quota::{Length, Quota, QuotaRate, QuotaUse};
use fermata_pool::outcome::Outcome;
use fermata_pool::quota::Report;

/// A cluster whose quota allows each tenant one job, and one request a minute in every style.
fn cluster() -> Cluster {
    let mut quota = Box::new(Quota::new("q"));
    (quota.per_tenant.max, quota.per_tenant.queue) = (Some(1), Some(5));
    let styles = [Style::Fixed, Style::Sliding, Style::TokenBucket];
    for (per_seconds, style) in (60..).zip(styles) {
        let length = Length::Seconds {
            per_seconds,
            style,
            burst: None,
        };
        let rate = QuotaRate::new("requests", 1, length);
        quota.per_tenant.rates.push(rate);
    }
    let mut cluster = Cluster::new(LATEST);
    cluster.apply(Command::PutSettings {
        settings: Box::new(Settings::default()),
        if_revision: None,
    });
    cluster.apply(Command::PutQuota {
        quota,
        if_revision: None,
        calendars: Vec::new(),
    });
    cluster
}

fn rows(cluster: &mut Cluster) -> Vec<String> {
    let mut rows = Vec::new();
    cluster.state.begin_walk().expect("no snapshot in progress");
    while cluster
        .state
        .walk(100, &mut |it| rows.push(format!("{it:?}")))
    {}
    rows
}

fn take(tenant: &str, id: Option<&str>, timeout_s: u64) -> Command {
    let mut take = Box::new(QuotaUse::new("q"));
    (take.id, take.tenant) = (id.map(Into::into), Some(tenant.into()));
    take.timeout_s = timeout_s;
    Command::UseQuota(take)
}

#[test]
fn idle_tenant_leaves_no_rows() {
    let mut cluster = cluster();
    let before = rows(&mut cluster).len();
    for number in 0..20 {
        let tenant = format!("tenant-{number}");
        for id in [format!("a{number}"), format!("b{number}")] {
            cluster.apply(job(&id).with([Limit::quota("q")]).tenant(&tenant).submit());
        }
        cluster.apply(take(&tenant, Some(&format!("t{number}")), 600));
    }
    assert_eq!(cluster.state.quota_tenants("q", "").count(), 20);
    for next in 0..40 {
        while next == cluster.starts.len() {
            cluster.tick();
        }
        let id = cluster.starts[next].clone();
        cluster.finish(&id, Report::default());
    }
    // The first step releases the last takes, and the second ends their retention, history and accounts.
    for _ in 0..2 {
        cluster.now = cluster.now.plus_s(435 * 86_400);
        cluster.apply_all(Vec::new());
    }
    assert_eq!(cluster.state.quota_tenants("q", "").count(), 0);
    let after = rows(&mut cluster);
    assert_eq!(after.len(), before, "{after:#?}");
    assert_eq!(cluster.state.check_invariants(), Ok(()));
}

#[test]
fn denied_take_stores_nothing() {
    let mut cluster = cluster();
    assert_eq!(cluster.apply(take("a", None, 0)), Outcome::Done);
    let before = rows(&mut cluster).len();
    let denied = cluster.apply(take("a", Some("t"), 0));
    assert!(matches!(denied, Outcome::Refused(it) if it.code() == "rate_limited"));
    assert_eq!(rows(&mut cluster).len(), before);
}
