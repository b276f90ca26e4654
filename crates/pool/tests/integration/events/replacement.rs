//! Submissions that join or replace jobs with their `dedup_key` (S101, S186, S189–S192).

use super::*;
use crate::quotas::harness::Formats;
use fermata_pool::command::Settings;
use fermata_pool::snapshot::Row;

const CANCELLED: JobStatus = JobStatus::Aborted {
    reason: Reason::Cancelled,
};

fn keyed(request: JobRequest, more: &[Attribute]) -> Command {
    let key = Attribute::DedupKey("prod".into());
    Command::Submit(Box::new(request)).with([&[key], more].concat())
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
    let submissions = ["a1", "a2", "a3"].map(replace);
    cluster.apply(submit("b1"));
    cluster.apply_all(submissions.to_vec());
    cluster.restart();
    let digest = cluster.state.digest();
    cluster.apply_all(submissions.to_vec());
    assert_eq!(cluster.state.digest(), digest);
    assert_eq!([cluster.status("a1"), cluster.status("a2")], [CANCELLED; 2]);
    assert_eq!(cluster.audited(Action::ReplaceJob), ["a2", "a1"]);
    assert_eq!(cluster.drain_jobs(), ["b1", "a3"]);
    assert_eq!(cluster.state.event_results("a").unwrap().recent.len(), 1);
}

#[test]
fn replacement_with_a_delay_is_a_debounce() {
    let mut cluster = cluster(1);
    for id in ["a1", "a2", "a3"] {
        let delayed = JobRequest {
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
fn replacement_and_join_match_only_their_own_tenant() {
    let mut cluster = vendor(1);
    for (id, name) in [("a1", "acme"), ("a2", "zeta"), ("a3", "zeta")] {
        cluster.apply(keyed(request(id), &[Attribute::Replace, tenant(name)]));
    }
    assert_eq!(
        [cluster.status("a1"), cluster.status("a2")],
        [JobStatus::Queued, CANCELLED]
    );
    for (id, name, joined) in [("a4", "zeta", "a3"), ("a5", "other", "a5")] {
        cluster.apply(keyed(request(id), &[tenant(name)]));
        assert_eq!(&*cluster.state.job(id).unwrap().job.id, joined);
    }
}

#[test]
fn refused_or_aborted_submission_leaves_the_old_job() {
    let mut cluster = vendor(1);
    cluster.apply(replace("a1"));
    let invalid = JobRequest {
        priority: Some(101),
        ..request("a2")
    };
    assert_eq!(
        invalid_field(cluster.apply(keyed(invalid, &[Attribute::Replace]))),
        "priority"
    );
    assert_eq!(
        invalid_field(cluster.apply(submit("a3").with(vec![Attribute::Replace]))),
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

/// The second at which a job of `a` first starts. `submit` is called every second, and each job takes one.
fn first_start(cluster: &mut Cluster, mut submit: impl FnMut(&mut Cluster, u64)) -> Option<u64> {
    (0..100).find(|second| {
        submit(cluster, *second);
        let started = std::mem::take(&mut cluster.starts);
        cluster.now = cluster.now.plus_s(1);
        started.iter().for_each(|id| cluster.finish_ok(id));
        started.iter().any(|id| id.starts_with('a'))
    })
}

fn cluster_of_format(format: u32) -> Cluster {
    let (mut cluster, mut quota) = (Cluster::new(Formats::of(format)), Quota::new("vendor"));
    quota.max = Some(1);
    cluster.apply(put(&quota));
    cluster.apply_all(["a", "b"].map(|id| put_event(id, in_vendor(), None)).into());
    cluster.apply_all(worker("any", &[]));
    cluster
}

/// The key is replaced every 2 s, in a queue that stays 5 s long.
#[test]
fn busy_key_keeps_its_place_from_format_7() {
    for (format, expected) in [(6, None), (7, Some(5))] {
        let mut cluster = cluster_of_format(format);
        cluster.submit_all(&["b-1", "b-2", "b-3", "b-4", "b-5"]);
        let start = first_start(&mut cluster, |cluster, second| {
            if second % 2 == 0 {
                cluster.apply(replace(&format!("a{second}")));
            }
            cluster.apply(submit(&format!("b{second}")));
        });
        assert_eq!(start, expected);
    }
}

#[test]
fn place_is_inherited_in_another_lane_but_not_at_another_priority_or_after_a_delay() {
    let with = |change: fn(&mut JobRequest)| {
        let mut job_request = request("a2");
        change(&mut job_request);
        job_request
    };
    for (second, expected) in [
        (with(|_| {}), ["b1", "a2", "b2"]),
        (
            with(|it| it.targets = Some(vec!["any".into()])),
            ["b1", "a2", "b2"],
        ),
        (with(|it| it.priority = Some(-1)), ["b1", "b2", "a2"]),
        (with(|it| it.delay_s = Some(1)), ["b1", "b2", "a2"]),
    ] {
        let mut cluster = cluster(1);
        cluster.apply_all(vec![submit("b1"), replace("a1"), submit("b2")]);
        cluster.apply(keyed(second, &[Attribute::Replace]));
        cluster.wait(1);
        assert_eq!(cluster.state.check_invariants(), Ok(()));
        assert_eq!(cluster.drain_jobs(), expected);
    }
}

#[test]
fn replacement_inherits_a_promotion_and_has_its_own_deadline() {
    let mut cluster = cluster(1);
    let timed = |id| {
        keyed(
            request(id),
            &[Attribute::Replace, Attribute::QueueTimeout(10)],
        )
    };
    cluster.submit_all(&["b1", "a0"]);
    cluster.apply_all(vec![timed("a1"), promote("a1", None)]);
    cluster.wait(9);
    cluster.apply(timed("a2"));
    cluster.restart();
    cluster.wait(9);
    assert_eq!(cluster.state.position("a2"), Some(0));
    cluster.wait(1);
    assert!(cluster.status("a2").is_final());
    assert_eq!(cluster.state.check_invariants(), Ok(()));
}

fn debounce(id: &str, delay_s: u64, max_s: u64) -> Command {
    let delay_s = Some(delay_s);
    keyed(
        JobRequest {
            delay_s,
            ..request(id)
        },
        &[Attribute::Replace, Attribute::DelayMax(max_s)],
    )
}

#[test]
fn delay_max_bounds_each_round_of_a_debounce() {
    let mut cluster = cluster(1);
    for round in ["x", "y"] {
        let start = first_start(&mut cluster, |cluster, second| {
            // The entry would otherwise first start the job that has just become due.
            if cluster.state.next_deadline() == Some(cluster.now) {
                return cluster.wait(0);
            }
            cluster.apply(debounce(&format!("a{round}{second}"), 5, 60));
            cluster.restart();
        });
        assert_eq!(start, Some(60));
    }
}

#[test]
fn debounce_past_its_delay_max_keeps_its_place_in_the_queue() {
    let mut cluster = cluster(1);
    cluster.apply_all(vec![submit("b1"), debounce("a1", 5, 8)]);
    cluster.wait(8);
    cluster.apply_all(vec![submit("b2"), debounce("a2", 5, 8)]);
    assert_eq!(cluster.drain_jobs(), ["b1", "a2", "b2"]);
}

#[test]
fn delay_max_needs_a_replacement_with_a_delay_that_is_no_longer() {
    let mut cluster = cluster(1);
    cluster.apply(debounce("a0", 5, 5));
    cluster.wait(4);
    let delayed = JobRequest {
        delay_s: Some(5),
        ..request("a1")
    };
    for invalid in [
        keyed(delayed, &[Attribute::DelayMax(9)]),
        keyed(request("a1"), &[Attribute::Replace, Attribute::DelayMax(9)]),
        debounce("a1", 6, 5),
        debounce("a1", 5, u64::MAX),
    ] {
        assert_eq!(invalid_field(cluster.apply(invalid)), "delay_max_s");
    }
}

#[test]
fn only_replacing_a_waiting_job_needs_no_room_in_the_cluster() {
    for (format, is_accepted) in [(6, false), (7, true)] {
        let mut cluster = cluster_of_format(format);
        let settings = Box::new(Settings {
            unfinished_max: 2,
            ..Settings::default()
        });
        let if_revision = None;
        cluster.apply_all(vec![
            Command::PutSettings {
                settings,
                if_revision,
            },
            replace("b1"),
            replace("a1"),
        ]);
        let full = Outcome::Refused(Refusal::ClusterFull);
        assert_eq!(cluster.apply(replace("a2")) != full, is_accepted);
        assert_eq!(cluster.apply(replace("b2")), full);
    }
}

#[test]
fn replacement_supersedes_the_earlier_failures_of_its_key_and_tenant() {
    let mut cluster = cluster(9);
    let superseded_by = |cluster: &Cluster, id| {
        let number = cluster.state.job(id).unwrap().number;
        cluster.state.superseded_by(number).map(str::to_owned)
    };
    for (id, attributes) in [("a1", Vec::new()), ("a2", vec![tenant("acme")])] {
        cluster.apply(keyed(request(id), &attributes));
        cluster.exit_with(id, 1, Vec::new());
    }
    let number = cluster.state.job("a1").unwrap().number;
    let (rerun, mut attributes) = cluster.state.rerun_of(number, "a1-again").unwrap();
    attributes.push(Attribute::UnlessSuperseded);
    cluster.apply(replace("a3"));
    cluster.finish_ok("a3");
    cluster.apply(keyed(request("a4"), &[]));
    cluster.exit_with("a4", 1, Vec::new());
    // The failures outlive the job that succeeded, once that is no result of an event.
    let (event, if_revision) = ("a".into(), None);
    cluster.apply(Command::DeleteEvent { event, if_revision });
    cluster.wait(86_400);
    cluster.restart();
    assert_eq!(cluster.state.job_status("a3"), None);
    assert_eq!(
        ["a1", "a2", "a4"].map(|id| superseded_by(&cluster, id)),
        [Some("a3".into()), None, None]
    );
    let rerun = Command::Submit(Box::new(rerun)).with(attributes);
    assert_eq!(invalid_field(cluster.apply(rerun)), "retry_of");

    cluster.wait(7 * 86_400);
    cluster.state.begin_walk().unwrap();
    let is_left = |row: &Row<'_>| matches!(row, Row::LastReplacement(..) | Row::Ticket(..));
    while cluster.state.walk(100, &mut |row| assert!(!is_left(row))) {}
}

#[test]
fn replaced_job_overlaps_unless_a_limit_of_one_separates_them() {
    for (slots, max, expected) in [
        (2, None, Some("a1")),
        (2, Some(2), Some("a1")),
        (2, Some(1), None),
        (1, None, None),
    ] {
        let mut cluster = cluster(slots);
        cluster.apply_all(vec![
            put_event("a", in_vendor(), max),
            replace("a1"),
            submit("b1"),
        ]);
        for id in ["a2", "a3"] {
            cluster.apply(replace(id));
            assert_eq!(cluster.state.overlapping_job(id), expected);
        }
        cluster.finish_ok("a1");
        assert_eq!(cluster.state.overlapping_job("a3"), None);
    }
}

#[test]
fn lanes_count_toward_the_memory_budget_from_format_7() {
    let mut cluster = cluster_of_format(6);
    let targeted = |id: &str, target: &str| {
        let targets = Some(vec![target.into()]);
        Command::Submit(Box::new(JobRequest {
            targets,
            ..request(id)
        }))
    };
    cluster.apply_all(vec![
        targeted("a1", "w1"),
        targeted("a2", "w1"),
        targeted("a3", "w2"),
    ]);
    cluster.apply(targeted("a4", "w2").with(vec![tenant("acme")]));
    let before = cluster.state.memory().unfinished_bytes;
    cluster.upgrade(LATEST);
    cluster.restart();
    assert_eq!(
        cluster.state.memory().unfinished_bytes - before,
        3 * 2_048 + 2 * 2_304
    );

    cluster.apply(Command::SetMemoryBudget { bytes: 1 << 20 });
    let full = Outcome::Refused(Refusal::ClusterFull);
    let is_accepted = |id: &String| cluster.apply(targeted(id, id)) != full;
    let accepted = (0..)
        .map(|number| format!("b{number}"))
        .take_while(is_accepted)
        .count();
    assert_eq!(accepted, 132);
}
