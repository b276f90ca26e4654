//! Submissions with a `dedup_key` (S101).

use super::*;
use fermata_pool::command::{Executor, Submission};
use fermata_pool::job::State;
use fermata_pool::outcome::Refusal;
use fermata_pool::time::Stamp;

fn attributes(dedup_key: &str, sender: &str) -> Vec<Attribute> {
    vec![Attribute::DedupKey(dedup_key.into()), key(sender)]
}

fn keyed(id: &str) -> Command {
    submit(id, "one").with(attributes("k", "a"))
}

#[test]
fn submission_joins_only_a_waiting_job() {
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
fn id_of_a_joined_submission_stands_for_the_job() {
    let mut cluster = cluster();
    cluster.apply_all(vec![keyed("running"), keyed("waiting"), keyed("twin")]);
    cluster.apply_all([exit("running", 0), exit("waiting", 0)].concat());
    cluster.restart();
    assert_eq!(reported(&cluster.apply(keyed("twin"))), ("waiting", true));
    assert_eq!(
        cluster.state.job("twin").map(|it| &*it.job.id),
        Some("waiting")
    );
    assert_eq!(
        cluster.apply(submit("twin", "e")),
        Outcome::Refused(Refusal::IdConflict)
    );
    cluster.pass(7 * 86_400);
    assert_eq!(cluster.state.memory().used_bytes, 0);
}

#[test]
fn requeued_job_can_be_joined_again() {
    let mut cluster = cluster();
    cluster.apply(keyed("first"));
    cluster.apply(Command::DrainWorker { worker: "s".into() });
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
        assert_eq!(cluster.state.duplicate_of(&batch[0]), joins, "{id}");
        let calendar = |at| Stamp::utc(at).boundaries;
        let copy = cluster.state.dry_run_batch(&batch, cluster.now, &calendar);
        assert_eq!(
            copy.expect("a small batch").pool().duplicate_of(&batch[0]),
            joins,
            "{id}"
        );
        let outcome = cluster.apply(submit(id, event).with(attributes));
        assert_eq!(reported(&outcome).0, joins.unwrap_or(id));
    }
}

#[test]
fn dedup_key_needs_an_event_and_a_worker() {
    let mut cluster = cluster();
    cluster.apply_all(vec![keyed("running"), keyed("waiting")]);
    for (event, executor) in [(None, None), (Some("one".into()), Some(Executor::Caller))] {
        let job_request = Command::Submit(Box::new(JobRequest {
            event,
            executor,
            ..request("j", "")
        }));
        let outcome = cluster.apply(job_request.with(attributes("k", "a")));
        assert!(
            matches!(outcome, Outcome::Refused(Refusal::Invalid(it)) if it.field == "dedup_key")
        );
    }
}

fn urgent(id: &str, priority: i8, delay_s: u64) -> Command {
    let job_request = JobRequest {
        priority: Some(priority),
        delay_s: Some(delay_s),
        ..request(id, "one")
    };
    Command::Submit(Box::new(job_request)).with(attributes("k", "a"))
}

#[test]
fn job_takes_the_earlier_time_and_the_higher_priority() {
    let mut cluster = cluster();
    let state = |cluster: &Cluster| {
        let job = cluster.state.job("tomorrow").expect("the job").job;
        (job.state.clone(), job.priority)
    };
    let delayed = |cluster: &Cluster, seconds| State::Delayed {
        due: cluster.now.plus_s(seconds),
    };
    cluster.apply_all(vec![
        urgent("tomorrow", 0, 86_400),
        submit("running", "one"),
        submit("other", "one"),
    ]);
    cluster.apply(urgent("later-and-lower", -5, 90_000));
    assert_eq!(state(&cluster), (delayed(&cluster, 86_400), 0));
    cluster.apply(urgent("sooner", -5, 60));
    assert_eq!(state(&cluster), (delayed(&cluster, 60), 0));
    cluster.restart();
    cluster.apply(urgent("now", 0, 0));
    assert_eq!(state(&cluster), (State::Queued, 0));

    let mut important = request("important", "one");
    important.priority = Some(50);
    cluster.apply_all(vec![
        Command::Submit(Box::new(important)),
        urgent("urgent", 100, 0),
    ]);
    cluster.restart();
    cluster.apply_all(exit("running", 0));
    assert_eq!(cluster.starts, ["running", "tomorrow"]);
}

#[test]
fn advanced_job_waits_where_a_new_one_is_aborted() {
    let mut cluster = cluster();
    let one = JobLimit {
        amount: 1,
        ..JobLimit::default()
    };
    cluster.define("one", slots(one)[..1].to_vec());
    cluster.apply_all(vec![
        urgent("tomorrow", 0, 86_400),
        submit("running", "one"),
        urgent("now", 0, 0),
    ]);
    cluster.apply_all(exit("running", 0));
    assert_eq!(cluster.starts, ["running", "tomorrow"]);
}

#[test]
fn format_3_keeps_the_time_and_priority() {
    let mut cluster = cluster_on(Formats::of(3));
    cluster.apply_all(vec![urgent("tomorrow", 0, 86_400), urgent("now", 100, 0)]);
    let job = cluster.state.job("tomorrow").expect("the job").job;
    let due = cluster.now.plus_s(86_400);
    assert_eq!((&job.state, job.priority), (&State::Delayed { due }, 0));
}
