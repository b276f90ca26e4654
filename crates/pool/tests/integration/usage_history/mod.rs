//! The usage history (S102–S104).

mod days;
mod examples;
mod limits;
mod tally;

use crate::quotas::harness::{BEGIN, Cluster, LATEST, costs, job};
use fermata_pool::ClusterState;
use fermata_pool::attribute::Attribute;
use fermata_pool::command::Command;
use fermata_pool::limits::{Limit, Style};
use fermata_pool::named_quota::{Length, Quota, QuotaRate, QuotaUse};
use fermata_pool::outcome::Outcome;
use fermata_pool::query::HistoryOptions;
use fermata_pool::query::{Figures, Resolution, UsageHistory};
use fermata_pool::snapshot::Restore;
use fermata_pool::time::Instant;

fn rate(unit: &str, count: u64, per_seconds: u64, style: Style) -> QuotaRate {
    let length = Length::Seconds {
        per_seconds,
        style,
        burst: None,
    };
    QuotaRate::new(unit, count, length)
}

fn put_quota(max: Option<u64>, rates: &[QuotaRate]) -> Command {
    let mut quota = Box::new(Quota::new("q"));
    (quota.max, quota.rates) = (max, rates.to_vec());
    Command::PutQuota {
        quota,
        if_revision: None,
        calendars: Vec::new(),
    }
}

/// A cluster whose quota `q` allows 1,000 tokens per fixed ten minutes.
fn cluster(max: Option<u64>) -> Cluster {
    let mut cluster = Cluster::new(LATEST);
    cluster.apply(put_quota(max, &[rate("tokens", 1_000, 600, Style::Fixed)]));
    cluster
}

fn quota_use(tenant: Option<&str>, tokens: u64, is_charge: bool) -> Box<QuotaUse> {
    let mut request = Box::new(QuotaUse::new("q"));
    (request.tenant, request.costs) = (tenant.map(Into::into), costs("tokens", tokens));
    request.is_charge = is_charge;
    request
}

fn charge(tenant: Option<&str>, tokens: u64) -> Command {
    Command::UseQuota(quota_use(tenant, tokens, true))
}

fn submit(id: &str, tenant: &str, tokens: u64) -> Command {
    let job = job(id).with([Limit::quota("q")]).tenant(tenant);
    job.cost("tokens", tokens).submit()
}

fn attempt(cluster: &Cluster, id: &str) -> u32 {
    cluster.state.job(id).expect("a known job").job.attempt
}

fn confirm(cluster: &mut Cluster, id: &str) -> Outcome {
    cluster.apply(Command::Started {
        job: id.into(),
        attempt: attempt(cluster, id),
        from: None,
    })
}

fn complete(cluster: &mut Cluster, id: &str, code: i32, report: Vec<Attribute>) -> Outcome {
    let command = Command::Completed {
        job: id.into(),
        attempt: attempt(cluster, id),
        code,
        description: "".into(),
        from: None,
    };
    cluster.apply(command.with(report))
}

fn actual(tokens: u64) -> Vec<Attribute> {
    vec![Attribute::Costs(costs("tokens", tokens))]
}

fn minute(number: u64) -> Instant {
    BEGIN.plus_s(60 * number)
}

/// The whole history of a pool, with its tenants.
fn history(cluster: &Cluster, scope: &str, resolution: Resolution) -> Option<UsageHistory> {
    let range = (BEGIN..cluster.now.plus_s(1), resolution);
    let state = &cluster.state;
    state.usage_history(
        scope,
        range,
        Some(&|_| true),
        &HistoryOptions::default(),
        cluster.now,
    )
}

fn of_quota(cluster: &Cluster, resolution: Resolution) -> UsageHistory {
    history(cluster, "cap:q", resolution).expect("a history")
}

fn by_minute<T>(cluster: &Cluster, value: impl Fn(&Figures) -> T) -> Vec<T> {
    let points = of_quota(cluster, Resolution::Minute).points;
    points.iter().map(|(_, figures)| value(figures)).collect()
}

fn restored(state: &mut ClusterState) -> ClusterState {
    let mut restore = Restore::default();
    state.begin_walk().expect("no snapshot in progress");
    while state.walk(100, &mut |row| {
        restore.push(row.clone()).expect("a consistent row");
    }) {}
    restore.finish().expect("a consistent snapshot")
}
