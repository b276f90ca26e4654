//! Job filters and recent failures (S99).

use super::*;
use fermata_pool::outcome::Reason;
use fermata_pool::query::JobResult;

#[test]
fn filters_combine_and_survive_a_restore() {
    let mut cluster = cluster();
    let tenant = |name: &str| vec![Attribute::Tenant(name.into())];
    cluster.apply(submit("slow", "one").with(tenant("acme")));
    cluster.apply(submit("dropped", "one").with(tenant("acme")));
    cluster.apply(submit("waiting", "one").with(tenant("other")));
    cluster.apply(Command::Cancel {
        job: "dropped".into(),
    });
    cluster.run_job("early", 1);
    cluster.pass(10);
    let noon = cluster.now;
    cluster.apply_all(exit("slow", 2));
    cluster.run_job("good", 0);
    for _ in 0..2 {
        assert_eq!(
            cluster.ids(|it| it.result = Some(JobResult::Failed)),
            ["slow", "early"]
        );
        assert_eq!(
            cluster.ids(|it| it.reason = Some(Reason::Cancelled)),
            ["dropped"]
        );
        assert_eq!(
            cluster.ids(|it| it.tenant = Some("acme".into())),
            ["slow", "dropped"]
        );
        assert_eq!(cluster.ids(|it| it.since = Some(noon)), ["slow", "good"]);
        assert_eq!(
            cluster.ids(|it| it.until = Some(noon)),
            ["dropped", "waiting", "early"]
        );
        assert_eq!(cluster.ids(|it| it.is_unfinished = true), ["waiting"]);
        let in_pool =
            cluster.ids(|it| (it.pool, it.since) = (Some("event:one".into()), Some(noon)));
        assert_eq!(in_pool, ["slow"]);
        let neither =
            cluster.ids(|it| (it.event, it.tenant) = (Some("e".into()), Some("acme".into())));
        assert!(neither.is_empty());
        cluster.restart();
    }
}

#[test]
fn pages_list_each_job_once_in_both_directions() {
    let mut cluster = cluster();
    for number in 0..200 {
        cluster.run_job(&format!("j{number}"), number % 3);
    }
    let all = JobSelector::default();
    let (mut up, mut down, mut after, mut before) = (Vec::new(), Vec::new(), None, None);
    for _ in 0..29 {
        let older = cluster.state.select_jobs(&all, after, 7, 100);
        let newer = cluster.state.select_jobs_before(&all, before, 100, 7);
        up.extend(older.jobs.iter().map(|it| it.number.0));
        down.extend(newer.jobs.iter().map(|it| it.number.0));
        (after, before) = (older.next, newer.next);
    }
    assert_eq!((after, before), (None, None));
    assert!(up.into_iter().eq(1..=200) && down.into_iter().eq((1..=200).rev()));
}

#[test]
fn recent_failures_outlive_their_pool_for_a_day() {
    let mut cluster = cluster();
    cluster.run_job("first", 1);
    cluster.pass(10);
    cluster.run_job("second", 1);
    cluster.run_job("good", 0);
    cluster.restart();
    let (state, now) = (&cluster.state, cluster.now);
    assert_eq!(
        Vec::from_iter(state.pools_with_recent_failures("", now)),
        [("event:e", 2)]
    );
    assert_eq!(state.recent_failures("event:e", now.plus_s(86_395)), 1);
    assert_eq!(
        state
            .pools_with_recent_failures("", now.plus_s(86_401))
            .count(),
        0
    );
    assert_eq!(state.recent_failures_total(now), 2);
}
