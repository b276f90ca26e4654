//! Examples of S141: each limit of a quota has its own override.

use fermata_pool::command::{Command, Override, TimeChange};
use fermata_pool::limits::{Limit, Style};
use fermata_pool::named_quota::{Length, Quota, QuotaLimits, QuotaOverride, QuotaRate};
use fermata_pool::outcome::Outcome;
use fermata_pool::time::{Instant, Stamp};

use super::harness::{BEGIN, Cluster, Formats, LATEST, job};

const POOL: &str = "cap:q";

pub(super) fn rate(unit: &str, count: u64, per_seconds: u64, style: Style) -> QuotaRate {
    let length = Length::Seconds {
        per_seconds,
        style,
        burst: None,
    };
    QuotaRate::new(unit, count, length)
}

fn hourly(unit: &str, count: u64) -> QuotaRate {
    rate(unit, count, 3_600, Style::Fixed)
}

pub(super) fn put(rates: &[QuotaRate], of_tenants: &[QuotaRate]) -> Command {
    let mut quota = Quota::new("q");
    (quota.max, quota.queue) = (Some(3), 6);
    (quota.rates, quota.per_tenant.rates) = (rates.to_vec(), of_tenants.to_vec());
    Command::put_quota(quota, None, Vec::new(), Vec::new())
}

/// The note is also the author.
pub(super) fn set(
    (tenant, max, rates): (Option<&str>, Option<u32>, &[QuotaRate]),
    expires_at: Option<Instant>,
    note: &str,
) -> Command {
    let mut request = Box::<QuotaOverride>::default();
    (request.quota, request.tenant) = ("q".into(), tenant.map(Into::into));
    (request.max, request.rates) = (max, rates.to_vec());
    (request.expires_at, request.note) = (expires_at, note.into());
    Command::By {
        actor: note.into(),
        command: Box::new(Command::OverrideQuota(request)),
    }
}

pub(super) fn clear(tenant: Option<&str>, max: bool, rates: &[QuotaRate]) -> Command {
    let mut limits = Box::<QuotaLimits>::default();
    (limits.quota, limits.tenant) = ("q".into(), tenant.map(Into::into));
    (limits.max, limits.rates) = (max, rates.to_vec());
    Command::ClearQuotaOverride(limits)
}

/// A quota whose first rate is lowered for 10 minutes.
fn throttled(formats: Formats) -> Cluster {
    let mut cluster = Cluster::new(formats);
    cluster.apply(put(&[hourly("requests", 10), hourly("tokens", 10)], &[]));
    let limits = (None, None, &[hourly("requests", 2)][..]);
    cluster.apply(set(limits, Some(BEGIN.plus_s(600)), "slow"));
    cluster
}

fn pause(expires_at: Option<Instant>) -> Command {
    set((None, Some(0), &[]), expires_at, "pause")
}

/// The overridden `max`, and the overridden count of the first rate.
fn values(cluster: &Cluster) -> (Option<u32>, Option<u64>) {
    let max = cluster.state.override_of_max(POOL).and_then(|it| it.amount);
    (max, cluster.state.override_count(POOL))
}

#[test]
fn max_and_first_rate_expire_alone() {
    for (pause_s, left) in [(60, (None, Some(2))), (900, (Some(0), None))] {
        let mut cluster = throttled(LATEST);
        let outcome = cluster.apply(pause(Some(BEGIN.plus_s(pause_s))));
        assert_eq!(outcome, Outcome::Done);
        cluster.restart();
        let state = &cluster.state;
        assert_eq!(state.max_override_author(POOL), Some("pause"));
        assert_eq!(state.override_author(POOL), Some("slow"));
        assert_eq!(&*state.override_of_rate(POOL).unwrap().note, "slow");
        let last = BEGIN.plus_s(pause_s.max(600));
        assert_eq!(state.override_of(POOL).unwrap().expires_at, Some(last));

        cluster.tick();
        assert_eq!(cluster.now, BEGIN.plus_s(pause_s.min(600)));
        assert_eq!(values(&cluster), left);
        cluster.tick();
        assert_eq!((cluster.now, values(&cluster)), (last, (None, None)));
    }
}

#[test]
fn pause_is_accepted_after_the_rise_to_format_5() {
    let mut cluster = throttled(Formats::of(4));
    assert!(matches!(cluster.apply(pause(None)), Outcome::Refused(_)));
    cluster.apply(pause(Some(BEGIN.plus_s(600))));
    cluster.upgrade(LATEST);
    assert_eq!(values(&cluster), (Some(0), Some(2)));
    assert_eq!(cluster.apply(pause(None)), Outcome::Done);
    cluster.tick();
    assert_eq!(values(&cluster), (Some(0), None));
}

#[test]
fn clearing_max_starts_jobs_under_the_lowered_rate() {
    let mut cluster = throttled(LATEST);
    cluster.apply(pause(None));
    for id in ["a", "b", "c"] {
        cluster.apply(job(id).with([Limit::quota("q")]).submit());
    }
    assert!(cluster.starts.is_empty());
    cluster.apply(clear(None, true, &[]));
    assert_eq!(cluster.starts, ["a", "b"]);
    cluster.apply(clear(None, false, &[hourly("requests", 0)]));
    assert_eq!(cluster.starts, ["a", "b", "c"]);
}

#[test]
fn invalid_clear_changes_nothing() {
    let mut cluster = throttled(LATEST);
    cluster.apply(pause(None));
    for command in [
        clear(None, false, &[]),
        clear(None, true, &[hourly("images", 0)]),
        clear(None, true, &[hourly("requests", 0), hourly("requests", 0)]),
        clear(Some("acme"), true, &[]),
        clear(Some("acme"), false, &[hourly("requests", 0)]),
    ] {
        assert!(matches!(cluster.apply(command), Outcome::Refused(_)));
        assert_eq!(values(&cluster), (Some(0), Some(2)));
    }
}

#[test]
fn override_by_id_replaces_both_limits() {
    let mut cluster = throttled(LATEST);
    cluster.apply(pause(None));
    cluster.apply(Command::PutOverride {
        scope: POOL.into(),
        sizes: Override {
            amount: Some(1),
            ..Override::default()
        },
    });
    assert_eq!(values(&cluster), (Some(1), None));
    assert_eq!(cluster.state.next_deadline(), None);
}

#[test]
fn deleted_quota_leaves_no_override_of_a_rate() {
    let mut cluster = throttled(LATEST);
    cluster.apply(set((None, None, &[hourly("tokens", 1)]), None, ""));
    cluster.apply(Command::DeleteQuota {
        quota: "q".into(),
        if_revision: None,
    });
    assert_eq!(cluster.state.overrides("").count(), 0);
}

#[test]
fn setting_the_time_back_shifts_both_expiries() {
    let mut cluster = throttled(LATEST);
    cluster.apply(pause(Some(BEGIN.plus_s(60))));
    let to = BEGIN.plus_us(-86_400_000_000);
    let change = TimeChange::new(Stamp::utc(to), Vec::new());
    cluster.apply(Command::SetTime(Box::new(change)));
    for (after_s, left) in [(60, (None, Some(2))), (600, (None, None))] {
        cluster.tick();
        assert_eq!((cluster.now, values(&cluster)), (to.plus_s(after_s), left));
    }
}
