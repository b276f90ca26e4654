//! A worker holds short jobs beyond its places (S253).

use fermata_pool::command::{Override, RunAhead, StartAction};
use fermata_pool::limits::{JobLimit, Style, TimeLimit};

use super::killed_drains::{LOST, confirm, holder};
use super::workflows::{cancel, limit};
use super::*;
use crate::many_tenants::rows::Random;
use crate::quotas::harness::{bucket, slots};

/// The commands that bring the worker `w` online with these places and events.
pub(crate) fn ready_worker(places: u32, events: &[&str]) -> Vec<Command> {
    let mut commands = worker("w", events);
    let put = match &mut commands[0] {
        Command::With { command, .. } => &mut **command,
        put => put,
    };
    if let Command::PutWorker { worker, .. } = put {
        worker.max_jobs = Some(places);
    }
    commands.push(Command::RequeueIfLost(holder(1)));
    commands
}

fn run_ahead_as(incarnation: u32, events: &[(&str, u32)]) -> Command {
    let events = events.iter().map(|(id, jobs)| ((*id).into(), *jobs));
    Command::RunAhead(RunAhead {
        holder: holder(incarnation),
        events: events.collect(),
    })
}

fn run_ahead(events: &[(&str, u32)]) -> Command {
    run_ahead_as(1, events)
}

fn give_back(cluster: &Cluster, job: &str) -> Command {
    let attempt = cluster.state.job(job).expect("a job").job.attempt;
    let (job, from) = (job.into(), holder(1));
    Command::AttemptUnreceived { job, attempt, from }
}

fn retries(amount: u64) -> Limit {
    limit(LimitKind::Retry(RetryLimit {
        amount,
        duration: 0,
        backoff: None,
    }))
}

/// The worker has one place, in which `a0` is active. The events `a` and `b` have no limits.
fn full_worker() -> Cluster {
    let mut cluster = Cluster::new(LATEST);
    cluster.define("a", Vec::new());
    cluster.define("b", Vec::new());
    cluster.apply_all(ready_worker(1, &[]));
    cluster.submit_all(&["a0"]);
    confirm(&mut cluster, "a0");
    cluster
}

fn held(cluster: &Cluster) -> Vec<&str> {
    let jobs = cluster.state.held_by("w").map(|view| view.job);
    let held = jobs.filter(|job| job.is_held_ahead());
    held.map(|job| &*job.id).collect()
}

#[test]
fn worker_holds_up_to_the_number_of_each_event() {
    let mut cluster = full_worker();
    cluster.submit_all(&["a1", "a2", "b1", "a3", "a4"]);
    for (events, expected) in [
        (&[("a", 1), ("b", 9)][..], &["a1"][..]),
        (&[("a", 1), ("b", 9)], &["a1"]),
        (&[("a", 9)], &["a1", "a2"]),
        (&[("a", 9), ("b", 2)], &["a1", "a2"]),
        (&[("a", 4), ("b", 3)], &["a1", "a2", "b1", "a3"]),
    ] {
        cluster.apply(run_ahead(events));
        cluster.restart();
        cluster.apply(Command::Takeover);
        assert_eq!(held(&cluster), expected, "{events:?}");
    }
}

#[test]
fn job_with_a_limit_or_a_start_action_is_neither_held_nor_overtaken() {
    let mut with_action = event("b", Vec::new());
    with_action.on_start = Some(Box::new(StartAction {
        url: "http://localhost/".into(),
        timeout_s: 5,
        ..StartAction::default()
    }));
    let job_limit = JobLimit {
        amount: 1_000,
        ..JobLimit::default()
    };
    let sizes = Override {
        amount: Some(1_000),
        ..Override::default()
    };
    let (scope, if_revision) = ("event:b".into(), None);
    for edit in [
        put_event("b", slots(job_limit), None),
        put_event("b", vec![bucket("k", 1_000, 1, Style::Fixed)], None),
        put_event("b", in_vendor(), None),
        put_event("b", Vec::new(), Some(1_000)),
        put_event("b", vec![retries(0)], None),
        Command::PutOverride { scope, sizes },
        Command::PutEvent {
            event: with_action,
            if_revision,
        },
    ] {
        let mut cluster = full_worker();
        cluster.apply(put(&Quota::new("vendor")));
        let outcome = cluster.apply(edit.clone());
        assert!(!matches!(outcome, Outcome::Refused(_)), "{outcome:?}");
        cluster.submit_all(&["a1", "b1", "a2"]);
        let ask = run_ahead(&[("a", 9), ("b", 9)]);
        cluster.apply(ask.clone());
        assert_eq!(held(&cluster), ["a1"], "{edit:?}");

        cluster.finish_ok("a0");
        cluster.finish_ok("a1");
        cluster.apply(ask.clone());
        assert!(matches!(cluster.status("b1"), JobStatus::Starting { .. }));
        // The worker may not know of the starting job yet.
        assert_eq!(cluster.status("a2"), JobStatus::Queued);
        confirm(&mut cluster, "b1");
        cluster.apply(ask);
        assert_eq!(held(&cluster), ["a2"], "{edit:?}");
    }
}

#[test]
fn worker_that_could_not_begin_or_requeue_them_holds_nothing() {
    let (holder, is_busy) = (holder(1), true);
    for change in [
        vec![Command::WorkerDraining(holder.clone())],
        vec![
            Command::WorkerLost(holder.clone()),
            Command::WorkerSeen(holder.clone()),
        ],
        vec![Command::WorkerBusy { holder, is_busy }],
    ] {
        let mut cluster = full_worker();
        cluster.apply_all(change);
        confirm(&mut cluster, "a0");
        cluster.submit_all(&["a1"]);
        cluster.apply(run_ahead(&[("a", 9)]));
        assert_eq!(cluster.status("a1"), JobStatus::Queued);
    }
}

#[test]
fn heavy_job_stops_running_ahead_while_it_waits_and_runs() {
    let mut cluster = full_worker();
    let heavy = JobLimit {
        amount: 9,
        weight: Some(2),
        ..JobLimit::default()
    };
    cluster.define("b", slots(heavy));
    cluster.apply_all(ready_worker(2, &[]));
    cluster.submit_all(&["b1", "a1"]);
    cluster.apply(run_ahead(&[("a", 9)]));
    assert_eq!(cluster.status("a1"), JobStatus::Queued);
    cluster.finish_ok("a0");
    confirm(&mut cluster, "b1");
    cluster.apply(run_ahead(&[("a", 9)]));
    assert_eq!(cluster.status("a1"), JobStatus::Queued);
}

#[test]
fn returned_job_keeps_its_place_and_reaches_no_bound() {
    let mut cluster = full_worker();
    cluster.submit_all(&["a1", "a2"]);
    for _ in 0..30 {
        cluster.apply(run_ahead(&[("a", 1)]));
        assert_eq!(held(&cluster), ["a1"]);
        let returned = give_back(&cluster, "a1");
        cluster.apply(returned.clone());
        assert_eq!(cluster.status("a1"), JobStatus::Queued);
        let repeat = cluster.apply(returned);
        assert_eq!(repeat, Outcome::Refused(Refusal::StaleAttempt));
    }
    cluster.apply_all(vec![run_ahead(&[("a", 1)]), cancel("a1")]);
    cluster.apply(give_back(&cluster, "a1"));
    let reason = Reason::Cancelled;
    assert_eq!(cluster.status("a1"), JobStatus::Aborted { reason });
}

#[test]
fn confirmed_job_that_reached_its_time_limit_unbegun_is_refunded() {
    let mut cluster = full_worker();
    let time_limit = limit(LimitKind::Time(TimeLimit { duration: 5 }));
    cluster.define("b", vec![time_limit, bucket("k", 9, 3_600, Style::Sliding)]);
    cluster.finish_ok("a0");
    cluster.submit_all(&["b1"]);
    confirm(&mut cluster, "b1");
    cluster.wait(6);
    cluster.apply(give_back(&cluster, "b1"));
    assert!(matches!(
        cluster.status("b1"),
        JobStatus::Starting { attempt: 2, .. }
    ));
    let window = cluster.state.window_usage("rate:k", cluster.now);
    assert_eq!(window.map(|it| it.count), Some(1));
}

#[test]
fn cancellation_unless_begun_ends_only_jobs_that_do_not_finish() {
    let mut cluster = full_worker();
    let jobs = ["a0", "a-begun", "a-returned", "a-lost", "a-queued"];
    cluster.submit_all(&jobs[1..]);
    cluster.apply(run_ahead(&[("a", 3)]));
    cluster.apply_all(
        jobs.map(|id| cancel(id).with(vec![Attribute::UnlessBegun]))
            .into(),
    );
    cluster.restart();
    cluster.finish_ok("a-begun");
    cluster.apply(give_back(&cluster, "a-returned"));
    cluster.apply(Command::WorkerLost(holder(1)));
    assert_eq!(cluster.status("a0"), JobStatus::Queued);
    assert_eq!(cluster.status("a-begun"), JobStatus::Complete { code: 0 });
    for id in &jobs[2..] {
        let reason = Reason::Cancelled;
        assert_eq!(cluster.status(id), JobStatus::Aborted { reason }, "{id}");
    }
}

#[test]
fn time_limit_of_a_held_job_is_a_quarter_second_longer() {
    let mut cluster = full_worker();
    let time_limit = limit(LimitKind::Time(TimeLimit { duration: 5 }));
    cluster.define("b", vec![time_limit]);
    cluster.submit_all(&["b1"]);
    cluster.apply(run_ahead(&[("b", 1)]));
    let job = cluster.state.job("b1").expect("a job").job;
    let deadline = job.current().and_then(|attempt| attempt.deadline);
    assert_eq!(deadline, Some(cluster.now.plus_us(5_250_000)));
}

#[test]
fn first_loss_while_held_is_free_and_the_job_is_never_held_again() {
    let mut cluster = full_worker();
    cluster.submit_all(&["a1"]);
    cluster.apply_all(vec![run_ahead(&[("a", 1)]), cancel("a0")]);
    for incarnation in 2..=4 {
        cluster.apply_all(vec![
            Command::WorkerSeen(holder(incarnation)),
            Command::RequeueIfLost(holder(incarnation)),
            run_ahead_as(incarnation, &[("a", 1)]),
        ]);
        assert!(matches!(cluster.status("a1"), JobStatus::Starting { .. }));
        confirm(&mut cluster, "a1");
    }
    cluster.apply(Command::WorkerSeen(holder(5)));
    assert_eq!(cluster.status("a1"), LOST);
}

#[test]
fn lost_job_is_not_held_by_a_ready_worker() {
    let mut cluster = full_worker();
    cluster.submit_all(&["a1"]);
    cluster.apply(run_ahead(&[("a", 1)]));
    cluster.apply_all(vec![
        Command::WorkerSeen(holder(2)),
        Command::RequeueIfLost(holder(2)),
    ]);
    confirm(&mut cluster, "a0");
    cluster.apply(run_ahead_as(2, &[("a", 1)]));
    assert_eq!(cluster.status("a1"), JobStatus::Queued);
}

#[test]
fn idle_worker_takes_jobs_unconfirmed_for_a_quarter_second() {
    let mut cluster = full_worker();
    cluster.finish_ok("a0");
    cluster.apply(run_ahead(&[]));
    cluster.restart();
    cluster.now = cluster.now.plus_us(249_999);
    cluster.submit_all(&["b1", "b2"]);
    assert_eq!(held(&cluster), ["b1"]);
    cluster.now = cluster.now.plus_us(1);
    cluster.finish_ok("b1");
    assert!(matches!(cluster.status("b2"), JobStatus::Starting { .. }));
}

/// Drains a random backlog of 20 events, some with a limit, and returns the order of the starts.
fn order_of_starts(seed: u64, runs_ahead: bool) -> Vec<String> {
    let mut random = Random(seed);
    let events = Vec::from_iter(('a'..='t').map(String::from));
    let events = Vec::from_iter(events.iter().map(String::as_str));
    let mut cluster = Cluster::new(LATEST);
    for id in &events {
        let max = (random.below(8) == 0).then_some(1_000);
        cluster.apply(put_event(id, Vec::new(), max));
    }
    for number in 0..80 {
        let mut job = request(&format!("{}{number}", events[random.below(20) as usize]));
        job.priority = Some(random.below(2) as i8);
        let tenant = (random.below(3) == 0).then(|| tenant(events[random.below(2) as usize]));
        cluster.apply(Command::Submit(Box::new(job)).with(Vec::from_iter(tenant)));
    }
    let filter = if seed.is_multiple_of(2) {
        &events[..]
    } else {
        &[]
    };
    cluster.apply_all(ready_worker(1, filter));
    let (mut order, mut held_jobs) = (Vec::new(), 0);
    while !cluster.starts.is_empty() {
        let id = cluster.starts.remove(0);
        confirm(&mut cluster, &id);
        if runs_ahead {
            let jobs = random.below(9) as u32;
            cluster.apply(run_ahead(&Vec::from_iter(
                events.iter().map(|id| (*id, jobs)),
            )));
            held_jobs += held(&cluster).len();
        }
        cluster.finish_ok(&id);
        order.push(id);
    }
    assert_eq!(cluster.state.check_invariants(), Ok(()));
    assert_eq!((order.len(), held_jobs > 80), (80, runs_ahead));
    order
}

#[test]
fn running_ahead_does_not_change_the_order_of_starts() {
    for seed in 0..4 {
        let [ahead, plain] = [true, false].map(|it| order_of_starts(seed, it));
        assert_eq!(ahead, plain, "seed {seed}");
    }
}
