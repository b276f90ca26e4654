//! An ID that its sender chose holds for 20 hours (S220).

use fermata_pool::command::{Executor, Settings};
use fermata_pool::limits::JobLimit;
use fermata_pool::named_quota::QuotaUse;

use super::workflows::limit;
use super::*;

const HOUR_S: u64 = 3_600;

/// A job without an event, so that it is none of an event's kept results.
fn plain(id: &str) -> JobRequest {
    JobRequest {
        id: id.into(),
        ..JobRequest::default()
    }
}

fn chosen(request: JobRequest) -> Command {
    Command::Submit(Box::new(request)).with(vec![Attribute::ChosenId])
}

fn is_repeat(cluster: &mut Cluster, command: Command) -> bool {
    match cluster.apply(command) {
        Outcome::Job(outcome) => outcome.repeated,
        other => panic!("{other:?}"),
    }
}

#[test]
fn job_id_holds_for_twenty_hours_from_its_submission() {
    // Neither a failure nor an event's result may lose its ID with a short `failed_retention_s`.
    for (job_request, code) in [(plain("a1"), 0), (plain("a1"), 1), (request("a1"), 0)] {
        let mut cluster = vendor(1);
        cluster.apply(Command::SetFailedRetention { seconds: 0 });
        cluster.apply(chosen(job_request.clone()));
        cluster.wait(5 * HOUR_S);
        cluster.add_worker(1);
        cluster.exit_with("a1", code, Vec::new());
        cluster.wait(15 * HOUR_S - 1);
        cluster.restart();
        assert!(is_repeat(&mut cluster, chosen(job_request.clone())));
        cluster.wait(1);
        assert!(!is_repeat(&mut cluster, chosen(job_request)));
    }
}

#[test]
fn generated_ids_permits_and_rejected_jobs_keep_the_retention() {
    let mut cluster = cluster(1);
    let permit = JobRequest {
        executor: Some(Executor::Caller),
        ..plain("permit")
    };
    let rejected = JobRequest {
        targets: Some(vec!["absent".into()]),
        limits: vec![limit(LimitKind::Job(JobLimit::default()))],
        ..plain("rejected")
    };
    let commands = vec![
        Command::Submit(Box::new(plain("generated"))),
        chosen(permit),
        chosen(rejected),
    ];
    cluster.apply_all(commands.clone());
    assert_eq!(cluster.drain_jobs(), ["generated", "permit"]);
    cluster.wait(HOUR_S);
    for command in commands {
        assert!(!is_repeat(&mut cluster, command));
    }
}

#[test]
fn id_that_joined_a_generated_job_holds_too() {
    let mut cluster = vendor(1);
    cluster.apply(Command::SetFailedRetention { seconds: 0 });
    let submit = |id, mut attributes: Vec<Attribute>| {
        attributes.push(Attribute::DedupKey("k".into()));
        submit(id).with(attributes)
    };
    let duplicate = submit("a2", vec![Attribute::ChosenId]);
    cluster.apply_all(vec![submit("a1", Vec::new()), duplicate.clone()]);
    cluster.add_worker(1);
    assert_eq!(cluster.drain_jobs(), ["a1"]);
    cluster.wait(19 * HOUR_S);
    assert!(is_repeat(&mut cluster, duplicate));
}

#[test]
fn other_finished_jobs_make_room_first() {
    let mut cluster = cluster(1);
    let settings = Box::new(Settings {
        finished_max: 5,
        ..Settings::default()
    });
    let if_revision = None;
    cluster.apply(Command::PutSettings {
        settings,
        if_revision,
    });
    cluster.apply(chosen(plain("monday")));
    for number in 0..20 {
        cluster.apply(Command::Submit(Box::new(plain(&format!("j{number}")))));
        cluster.drain_jobs();
        cluster.wait(60);
    }
    assert!(cluster.state.job("j0").is_none());
    assert!(is_repeat(&mut cluster, chosen(plain("monday"))));
}

#[test]
fn charge_id_holds_for_twenty_hours() {
    let charge = |id: &str, attributes| {
        let mut request = Box::new(QuotaUse::new("vendor"));
        (request.id, request.is_charge) = (Some(id.into()), true);
        Command::UseQuota(request).with(attributes)
    };
    let (order, generated) = (
        charge("order", vec![Attribute::ChosenId]),
        charge("generated", Vec::new()),
    );
    let mut cluster = vendor(1);
    cluster.apply_all(vec![order.clone(), generated.clone()]);
    cluster.wait(20 * HOUR_S - 1);
    cluster.restart();
    assert!(is_repeat(&mut cluster, order.clone()));
    assert!(!is_repeat(&mut cluster, generated));
    assert_eq!(
        cluster.apply(chosen(plain("order"))),
        Outcome::Refused(Refusal::IdConflict)
    );
    cluster.wait(1);
    assert!(!is_repeat(&mut cluster, order));
}
