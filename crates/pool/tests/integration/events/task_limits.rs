//! The waiting jobs of a task follow its current rates and quota (S247).

use fermata_pool::declaration::{Declaration, Ownership, Subject};
use fermata_pool::limits::Style;

use super::*;
use crate::many_tenants::rows::Random;
use crate::quotas::harness::{Formats, bucket, costs};

fn per_10_s(key: &str, count: u64) -> Vec<Limit> {
    vec![bucket(key, count, 10, Style::Sliding)]
}

fn declare(event: &str) -> Command {
    Command::Declare(Box::new(Declaration {
        subject: Subject::Event(event.into()),
        limits: Vec::new(),
        ownership: Ownership::Replace,
    }))
}

/// The task `a` with 100 waiting jobs, and no worker.
fn backlog(limits: Vec<Limit>) -> Cluster {
    let mut cluster = Cluster::new(LATEST);
    cluster.apply_all(vec![put_event("a", limits, None), declare("a")]);
    cluster.apply_all(Vec::from_iter((0..100).map(|it| submit(&format!("a{it}")))));
    cluster
}

fn started(cluster: &mut Cluster) -> usize {
    assert_eq!(cluster.state.check_invariants(), Ok(()));
    cluster.drain_jobs().len()
}

#[test]
fn lowered_rate_slows_the_backlog_and_keeps_its_order() {
    let mut cluster = backlog(per_10_s("k", 20));
    cluster.apply_all(worker("w", &["a"]));
    assert_eq!(started(&mut cluster), 20);
    cluster.apply(put_event("a", per_10_s("k", 2), None));
    cluster.wait(10);
    assert_eq!(cluster.drain_jobs(), ["a20", "a21"]);
    cluster.restart();
    cluster.wait(10);
    assert_eq!(cluster.drain_jobs(), ["a22", "a23"]);
}

#[test]
fn raised_or_removed_rate_applies_at_once() {
    let mut cluster = backlog(per_10_s("k", 2));
    cluster.apply_all(worker("w", &["a"]));
    assert_eq!(started(&mut cluster), 2);
    cluster.apply(put_event("a", per_10_s("k", 20), None));
    assert_eq!(started(&mut cluster), 18);
    cluster.apply(put_event("a", Vec::new(), None));
    assert_eq!(started(&mut cluster), 80);
}

#[test]
fn first_rate_and_longer_window_apply_to_the_backlog() {
    let mut cluster = backlog(Vec::new());
    cluster.apply(put_event("a", per_10_s("k", 3), None));
    cluster.apply_all(worker("w", &["a"]));
    assert_eq!(cluster.drain_jobs(), ["a0", "a1", "a2"]);
    let slower = vec![bucket("k", 3, 20, Style::Sliding)];
    cluster.apply(put_event("a", slower, None));
    let starts = [10; 3].map(|seconds| {
        cluster.wait(seconds);
        started(&mut cluster)
    });
    assert_eq!(starts, [0, 3, 0]);
}

#[test]
fn shorter_window_applies_at_once_and_counts_the_recent_starts() {
    for style in [Style::Sliding, Style::Fixed] {
        for is_declared_first in [true, false] {
            let mut cluster = Cluster::new(LATEST);
            cluster.apply(put_event("a", vec![bucket("k", 3, 86_400, style)], None));
            cluster.apply_all(Vec::from_iter(is_declared_first.then(|| declare("a"))));
            cluster.apply_all(Vec::from_iter((0..30).map(|it| submit(&format!("a{it}")))));
            cluster.apply_all(worker("w", &["a"]));
            assert_eq!(started(&mut cluster), 3);
            cluster.apply_all(vec![put_event("a", per_10_s("k", 10), None), declare("a")]);
            assert_eq!(started(&mut cluster), 7, "{style:?} {is_declared_first}");
            cluster.wait(10);
            assert_eq!(started(&mut cluster), 10, "{style:?} {is_declared_first}");
        }
    }
}

#[test]
fn delayed_job_gets_the_rate_when_it_is_due() {
    let mut cluster = Cluster::new(LATEST);
    cluster.apply_all(vec![put_event("a", per_10_s("k", 5), None), declare("a")]);
    cluster.apply_all(worker("w", &["a"]));
    for id in ["a0", "a1", "a2"] {
        let delay_s = Some(5);
        cluster.apply(Command::Submit(Box::new(JobRequest {
            delay_s,
            ..request(id)
        })));
    }
    cluster.apply(put_event("a", per_10_s("k", 1), None));
    cluster.wait(5);
    assert_eq!(cluster.drain_jobs(), ["a0"]);
}

#[test]
fn own_rate_and_cost_above_the_new_rate_are_kept() {
    let mut cluster = Cluster::new(LATEST);
    cluster.apply_all(vec![put_event("a", per_10_s("k", 9), None), declare("a")]);
    let limits = per_10_s("k", 9);
    cluster.apply_all(vec![
        submit("a-large").with(vec![Attribute::Costs(costs("rate:k", 5))]),
        Command::Submit(Box::new(JobRequest {
            limits,
            ..request("a-own")
        })),
        submit("a-plain"),
        put_event("a", per_10_s("k", 2), None),
    ]);
    cluster.apply_all(worker("w", &["a"]));
    assert_eq!(cluster.drain_jobs(), ["a-large", "a-own"]);
}

#[test]
fn jobs_of_another_event_keep_their_rates() {
    let mut cluster = Cluster::new(LATEST);
    cluster.apply(put_event("b", per_10_s("k", 3), None));
    cluster.submit_all(&["b0", "b1", "b2", "b3"]);
    cluster.apply(put_event("b", per_10_s("k", 1), None));
    cluster.apply_all(worker("w", &[]));
    assert_eq!(started(&mut cluster), 3);
}

/// A quota with this many slots, whose queue is far shorter than the backlog.
fn small_quota(name: &str, max: u64) -> Command {
    let mut quota = Quota::new(name);
    (quota.max, quota.queue) = (Some(max), 1);
    put(&quota)
}

#[test]
fn backlog_waits_for_a_new_quota_in_order_and_none_is_aborted() {
    let mut cluster = backlog(Vec::new());
    let delay_s = Some(5);
    cluster.apply(Command::Submit(Box::new(JobRequest {
        delay_s,
        ..request("a100")
    })));
    cluster.apply(small_quota("vendor", 2));
    cluster.apply(put_event("a", in_vendor(), None));
    cluster.apply_all(worker("w", &["a"]));
    cluster.wait(5);
    assert_eq!(cluster.starts, ["a0", "a1"]);
    cluster.restart();
    let all = Vec::from_iter((0..=100).map(|it| format!("a{it}")));
    assert_eq!(cluster.drain_jobs(), all);
}

#[test]
fn backlog_follows_a_changed_or_removed_quota() {
    let mut cluster = backlog(Vec::new());
    cluster.apply_all(vec![small_quota("vendor", 1), small_quota("other", 3)]);
    cluster.apply(put_event("a", in_vendor(), None));
    cluster.apply_all(worker("w", &["a"]));
    for (limits, running) in [(vec![Limit::quota("other")], 4), (Vec::new(), 100)] {
        cluster.apply(put_event("a", limits, None));
        assert_eq!(cluster.starts.len(), running);
        assert_eq!(cluster.state.check_invariants(), Ok(()));
    }
}

#[test]
fn format_8_leaves_the_backlog_outside_a_new_quota() {
    let mut cluster = Cluster::new(Formats::of(8));
    cluster.apply_all(vec![put_event("a", Vec::new(), None), declare("a")]);
    cluster.submit_all(&["a0", "a1", "a2"]);
    cluster.apply_all(vec![
        small_quota("vendor", 1),
        put_event("a", in_vendor(), None),
    ]);
    cluster.apply_all(worker("w", &["a"]));
    assert_eq!(cluster.starts.len(), 3);
}

/// Three tasks change their counts and keys, and move in and out of a quota, under a backlog with tenants and priorities.
#[test]
fn random_edits_never_let_a_job_exceed_its_current_rate() {
    for seed in 0..12 {
        let (mut cluster, mut random) = (vendor(3), Random(seed + 2_470));
        cluster.apply(put_event("c", Vec::new(), None));
        cluster.apply_all(["a", "b", "c"].map(declare).into());
        cluster.apply(put_event("b", Vec::new(), None));
        cluster.apply_all(worker("w", &["a", "b", "c"]));
        let mut rates: [Option<(&str, u64)>; 3] = [None; 3];
        let mut has_quota = [true, false, false];
        let (mut counted, mut submitted, mut finished) = (Vec::new(), 0, 0);
        for step in 0..500 {
            let task = random.below(3) as usize;
            let event = ["a", "b", "c"][task];
            match random.below(10) {
                _ if step >= 250 => cluster.wait(10),
                0 | 1 => {
                    let key = ["k", "l"].get(random.below(5) as usize / 2);
                    rates[task] = key.map(|key| (*key, 1 + random.below(5)));
                    let rate = rates[task].map_or_default(|(key, count)| per_10_s(key, count));
                    has_quota[task] = random.below(2) == 0;
                    let quota = has_quota[task].then(in_vendor).unwrap_or_default();
                    cluster.apply(put_event(event, [quota, rate].concat(), None));
                }
                2 | 3 => cluster.wait(1 + random.below(6)),
                4 => cluster.restart(),
                _ => {
                    let mut request = request(&format!("{event}{step}"));
                    request.priority = (random.below(6) == 0).then_some(1);
                    let name = ["acme", "zeta"].get(random.below(3) as usize);
                    let tenant = name.filter(|_| task < 2).map(|name| tenant(name));
                    cluster.apply(Command::Submit(Box::new(request)).with(Vec::from_iter(tenant)));
                    submitted += 1;
                }
            }
            let in_quota = |id: &&String| has_quota[usize::from(id.as_bytes()[0] - b'a')];
            let running = cluster.starts.iter().filter(in_quota).count();
            assert!(running <= 3, "seed {seed}, step {step}");
            for id in cluster.drain_jobs() {
                finished += 1;
                if let Some((key, count)) = rates[usize::from(id.as_bytes()[0] - b'a')] {
                    counted.push((key, cluster.now.plus_s(10)));
                    counted.retain(|(_, until)| cluster.now < *until);
                    let used = counted.iter().filter(|(of, _)| *of == key).count() as u64;
                    assert!(
                        used <= count,
                        "seed {seed}: {id} is start {used} of {count}"
                    );
                }
            }
            let invariants = cluster.state.check_invariants();
            assert_eq!(invariants, Ok(()), "seed {seed}, step {step}");
            if step >= 250 && finished == submitted {
                break;
            }
        }
        assert_eq!(finished, submitted, "seed {seed}");
    }
}
