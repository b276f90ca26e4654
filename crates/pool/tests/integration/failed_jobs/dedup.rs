//! Launches with a `dedup_key` (S101).

use super::*;
use fermata_pool::command::{Executor, Submission};
use fermata_pool::outcome::Refusal;
use fermata_pool::time::Stamp;

fn attributes(dedup_key: &str, sender: &str) -> Vec<Attribute> {
    vec![Attribute::DedupKey(dedup_key.into()), key(sender)]
}

fn keyed(id: &str) -> Command {
    launch(id, "one").with(attributes("k", "a"))
}

#[test]
fn launch_joins_only_a_waiting_job() {
    let mut cluster = cluster();
    assert_eq!(
        reported(&cluster.apply(keyed("running"))),
        ("running", false)
    );
    assert_eq!(
        reported(&cluster.apply(keyed("waiting"))),
        ("waiting", false)
    );
    cluster.restart();
    assert_eq!(reported(&cluster.apply(keyed("twin"))), ("waiting", false));
    assert_eq!(cluster.ids(|_| ()), ["running", "waiting"]);
    cluster.apply_all(exit("running", 0));
    assert_eq!(reported(&cluster.apply(keyed("next"))), ("next", false));
    cluster.apply(Command::Cancel { job: "next".into() });
    assert_eq!(reported(&cluster.apply(keyed("last"))), ("last", false));
}

#[test]
fn id_of_a_joined_launch_stands_for_the_job() {
    let mut cluster = cluster();
    cluster.apply_all(vec![keyed("running"), keyed("waiting"), keyed("twin")]);
    cluster.apply_all([exit("running", 0), exit("waiting", 0)].concat());
    cluster.restart();
    assert_eq!(reported(&cluster.apply(keyed("twin"))), ("waiting", true));
    assert_eq!(
        cluster.pool.job("twin").map(|it| &*it.job.id),
        Some("waiting")
    );
    assert_eq!(
        cluster.apply(launch("twin", "e")),
        Outcome::Refused(Refusal::IdConflict)
    );
    cluster.pass(3_600);
    assert_eq!(cluster.pool.memory().used_bytes, 0);
}

#[test]
fn requeued_job_can_be_joined_again() {
    let mut cluster = cluster();
    cluster.apply(keyed("first"));
    cluster.apply(Command::DrainServer { server: "s".into() });
    assert_eq!(reported(&cluster.apply(keyed("twin"))), ("first", false));
}

#[test]
fn owners_events_and_keys_are_separate_also_in_a_dry_run() {
    let mut cluster = cluster();
    cluster.apply_all(vec![keyed("running"), keyed("waiting")]);
    for (id, event, dedup_key, sender, joins) in [
        ("same", "one", "k", "a", Some("waiting")),
        ("owner", "one", "k", "b", None),
        ("key", "one", "k2", "a", None),
        ("event", "e", "k", "a", None),
    ] {
        let (request, attributes) = (request(id, event), attributes(dedup_key, sender));
        let batch = [Submission::new(&request, &attributes)];
        assert_eq!(cluster.pool.duplicate_of(&batch[0]), joins, "{id}");
        let calendar = |at| Stamp::utc(at).boundaries;
        let copy = cluster.pool.dry_run_batch(&batch, cluster.now, &calendar);
        assert_eq!(
            copy.expect("a small batch").pool().duplicate_of(&batch[0]),
            joins,
            "{id}"
        );
        let outcome = cluster.apply(launch(id, event).with(attributes));
        assert_eq!(reported(&outcome).0, joins.unwrap_or(id));
    }
}

#[test]
fn dedup_key_needs_an_event_and_a_worker() {
    let mut cluster = cluster();
    cluster.apply_all(vec![keyed("running"), keyed("waiting")]);
    for (event, executor) in [(None, None), (Some("one".into()), Some(Executor::Caller))] {
        let launch = Command::Launch(Box::new(Launch {
            event,
            executor,
            ..request("j", "")
        }));
        let outcome = cluster.apply(launch.with(attributes("k", "a")));
        assert!(
            matches!(outcome, Outcome::Refused(Refusal::Invalid(it)) if it.field == "dedup_key")
        );
    }
}
