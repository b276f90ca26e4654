//! Launches that join or replace jobs with their `dedup_key` (S101, S186).

use super::*;
use crate::quotas::harness::Formats;

const CANCELLED: JobStatus = JobStatus::Aborted {
    reason: Reason::Cancelled,
};

fn keyed(request: Launch, more: &[Attribute]) -> Command {
    let key = Attribute::DedupKey("prod".into());
    Command::Launch(Box::new(request)).with([&[key], more].concat())
}

fn replace(id: &str) -> Command {
    keyed(request(id), &[Attribute::Replace])
}

#[test]
fn join_keeps_the_backoff_of_a_retry_from_format_6() {
    for (format, attempts) in [(5, 2), (6, 1)] {
        let mut cluster = Cluster::new(Formats::of(format));
        cluster.apply(put(&Quota::new("vendor")));
        cluster.apply_all(worker("any", &[]));
        cluster.apply_all(vec![
            put_event("a", with_retries(), None),
            keyed(request("a1"), &[]),
        ]);
        cluster.exit_with("a1", 1, Vec::new());
        cluster.apply(keyed(request("a2"), &[]));
        assert_eq!(cluster.starts, vec!["a1"; attempts]);
    }
}

#[test]
fn last_of_several_deploys_runs_and_repeats_change_nothing() {
    let mut cluster = cluster(1);
    let launches = ["a1", "a2", "a3"].map(replace);
    cluster.apply(launch("b1"));
    cluster.apply_all(launches.to_vec());
    cluster.restart();
    let digest = cluster.pool.digest();
    cluster.apply_all(launches.to_vec());
    assert_eq!(cluster.pool.digest(), digest);
    assert_eq!([cluster.status("a1"), cluster.status("a2")], [CANCELLED; 2]);
    assert_eq!(cluster.audited(Action::ReplaceJob), ["a2", "a1"]);
    assert_eq!(cluster.drain_jobs(), ["b1", "a3"]);
    assert_eq!(cluster.pool.event_results("a").unwrap().recent.len(), 1);
}

#[test]
fn replacement_with_a_delay_is_a_debounce() {
    let mut cluster = cluster(1);
    for id in ["a1", "a2", "a3"] {
        let delayed = Launch {
            delay_s: Some(60),
            ..request(id)
        };
        cluster.apply(keyed(delayed, &[Attribute::Replace]));
        cluster.wait(59);
    }
    assert!(cluster.starts.is_empty());
    cluster.wait(1);
    assert_eq!(cluster.starts, ["a3"]);
}

#[test]
fn replacement_matches_only_its_own_tenant_and_a_join_prefers_it() {
    let mut cluster = vendor(1);
    for (id, name) in [("a1", "acme"), ("a2", "zeta"), ("a3", "zeta")] {
        cluster.apply(keyed(request(id), &[Attribute::Replace, tenant(name)]));
    }
    assert_eq!(
        [cluster.status("a1"), cluster.status("a2")],
        [JobStatus::Queued, CANCELLED]
    );
    for (id, name, joined) in [("a4", "zeta", "a3"), ("a5", "other", "a1")] {
        cluster.apply(keyed(request(id), &[tenant(name)]));
        assert_eq!(&*cluster.pool.job(id).unwrap().job.id, joined);
    }
}

#[test]
fn refused_or_aborted_launch_leaves_the_old_job() {
    let mut cluster = vendor(1);
    cluster.apply(replace("a1"));
    let invalid = Launch {
        priority: Some(101),
        ..request("a2")
    };
    assert_eq!(
        invalid_field(cluster.apply(keyed(invalid, &[Attribute::Replace]))),
        "priority"
    );
    assert_eq!(
        invalid_field(cluster.apply(launch("a3").with(vec![Attribute::Replace]))),
        "replace"
    );
    cluster.apply(keyed(
        request("a4"),
        &[Attribute::Replace, Attribute::QueueTimeout(0)],
    ));
    assert!(cluster.status("a4").is_final());
    assert_eq!(cluster.status("a1"), JobStatus::Queued);
}

#[test]
fn replacement_fits_into_a_full_queue() {
    let (mut cluster, mut quota) = (vendor(1), Quota::new("vendor"));
    quota.queue = 1;
    cluster.apply_all(vec![put(&quota), replace("a1"), replace("a2")]);
    assert_eq!(
        [cluster.status("a1"), cluster.status("a2")],
        [CANCELLED, JobStatus::Queued]
    );
}

#[test]
fn running_job_continues_but_is_not_retried() {
    for attributes in [Vec::new(), vec![Attribute::Interrupted]] {
        let mut cluster = cluster(1);
        cluster.apply_all(vec![
            put_event("a", with_retries(), None),
            replace("a1"),
            replace("a2"),
        ]);
        cluster.exit_with("a1", 1, attributes);
        assert_eq!(cluster.status("a1"), JobStatus::Complete { code: 1 });
        assert_eq!(cluster.starts, ["a1", "a2"]);
    }
}

#[test]
fn unconfirmed_job_does_not_return_after_a_failover() {
    let mut cluster = cluster(1);
    cluster.apply_all(vec![replace("a1"), replace("a2")]);
    cluster.apply(Command::Takeover);
    assert_eq!(cluster.status("a1"), CANCELLED);
    assert_eq!(cluster.starts, ["a1", "a2"]);
}
