//! Checks by counting steps that the commands on events and single jobs do not visit the backlog.

use crate::events::run_ahead::ready_worker;
use crate::events::{promote, put_event, submit, vendor, worker};
use crate::quotas::harness::{Cluster, LATEST};
use fermata_pool::attribute::Attribute;
use fermata_pool::command::{Command, JobRequest};
use fermata_pool::limits::Limit;
use fermata_pool::quota::Report;
use fermata_pool::steps;

const RATIO_MAX: f64 = 2.5;

fn keyed(id: &str, key: usize) -> Command {
    let key = Attribute::DedupKey(key.to_string().into());
    submit(id).with(vec![key, Attribute::Replace])
}

/// The steps of each operation while this many jobs of `a` wait in front of one of `b`.
fn steps_with_backlog(jobs: usize) -> [(&'static str, u64); 6] {
    let mut cluster = vendor(2);
    for first in (0..jobs).step_by(100) {
        let submissions = (first..first + 100).map(|number| keyed(&format!("a{number}"), number));
        cluster.apply_all(submissions.collect());
    }
    cluster.apply(submit("b0"));
    let (scope, note) = (Box::<str>::from("event:a"), "".into());
    let pause = Command::Pause {
        scope: scope.clone(),
        for_s: None,
        note,
    };
    let operations = [
        ("promote", vec![promote(&format!("a{}", jobs / 2), None)]),
        ("replace", vec![keyed("a-new", jobs / 3)]),
        ("join", worker("for-b", &["b"])),
        ("pause", vec![pause]),
        ("resume", vec![Command::Resume { scope }]),
        (
            "max",
            vec![put_event("a", vec![Limit::quota("vendor")], Some(1))],
        ),
    ];
    let taken = operations.map(|(name, commands)| {
        let before = steps::taken();
        cluster.apply_all(commands);
        (name, steps::taken() - before)
    });
    assert_eq!(cluster.starts, ["b0"]);
    taken
}

#[test]
fn cost_of_event_controls_is_independent_of_the_backlog() {
    let name = "complexity::events::cost_of_event_controls_is_independent_of_the_backlog";
    super::in_own_process(name, || {
        let [few, many] = [100, 20_000].map(steps_with_backlog);
        for ((name, few), (_, many)) in few.into_iter().zip(many) {
            println!("{name}: {few} steps, {many}");
            assert!(few > 0 && many as f64 / few as f64 <= RATIO_MAX, "{name}");
        }
    });
}

/// The steps of a completion on a worker whose events all have a backlog.
fn steps_with_events(count: usize) -> u64 {
    let events = Vec::from_iter((0..count).map(|number| format!("e{number}")));
    let events = Vec::from_iter(events.iter().map(String::as_str));
    let mut cluster = Cluster::new(LATEST);
    cluster.apply_all(Vec::from_iter(
        events.iter().map(|id| put_event(id, Vec::new(), None)),
    ));
    cluster.apply_all(ready_worker(1, &events));
    let submissions = events.iter().map(|id| {
        Command::Submit(Box::new(JobRequest {
            id: (*id).into(),
            event: Some((*id).into()),
            ..JobRequest::default()
        }))
    });
    cluster.apply_all(submissions.collect());
    let before = steps::taken();
    cluster.finish("e0", Report::default());
    assert_eq!(cluster.starts, ["e0", "e1"]);
    steps::taken() - before
}

#[test]
fn cost_of_a_free_place_is_independent_of_the_events_that_wait() {
    let name = "complexity::events::cost_of_a_free_place_is_independent_of_the_events_that_wait";
    super::in_own_process(name, || {
        let [few, many] = [100, 1_000].map(steps_with_events);
        assert!(many as f64 / few as f64 <= RATIO_MAX, "{few} and {many}");
    });
}
