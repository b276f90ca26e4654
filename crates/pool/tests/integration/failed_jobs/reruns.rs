//! Reruns and the audit records of bulk actions (S100).

use super::*;
use crate::quotas::harness::{bucket, costs};
use fermata_pool::attribute::find_attribute;
use fermata_pool::audit::Value;
use fermata_pool::limits::{Limit, LimitKind, Style};
use fermata_pool::outcome::{Reason, Refusal};
use fermata_pool::rerun::{BulkKind, BulkStep};

impl Cluster {
    fn retry(&mut self, original: &str, id: &str, sender: &[Attribute]) -> Outcome {
        let number = self.state.job(original).expect("a retained job").number;
        match self.state.rerun_of(number, id) {
            Ok((request, attributes)) => {
                let attributes = [&attributes[..], sender].concat();
                self.apply(Command::Submit(Box::new(request)).with(attributes))
            }
            Err(refusal) => Outcome::Refused(refusal),
        }
    }
}

#[test]
fn rerun_keeps_the_job_and_links_both_ways() {
    let mut cluster = cluster();
    cluster.define("e", vec![bucket("t", 100, 60, Style::Fixed)]);
    let original = Command::Submit(Box::new(JobRequest {
        priority: Some(7),
        params: Some(b"[1]"[..].into()),
        targets: Some(vec!["s".into()]),
        ..request("j", "e")
    }));
    let attributes = vec![
        key("a"),
        Attribute::Tenant("acme".into()),
        Attribute::Costs(costs("rate:t", 30)),
    ];
    cluster.apply_all([vec![original.with(attributes)], exit("j", 1)].concat());
    assert_eq!(
        cluster.retry("j", "r", &[key("b")]),
        Outcome::Refused(Refusal::UnknownJob)
    );
    assert_eq!(
        reported(&cluster.retry("j", "r", &[key("bootstrap")])),
        ("r", false)
    );
    let state = &cluster.state;
    let [old, new] = ["j", "r"].map(|id| state.job(id).expect("a job"));
    assert_eq!(
        (new.job.priority, new.params, new.spec),
        (7, old.params, old.spec)
    );
    assert_eq!(state.job_options(new.number), state.job_options(old.number));
    assert_eq!(state.job_owner(new.number), Some("a"));
    let back = find_attribute!(state.job_attributes(new.number), RetryOf);
    let forth = find_attribute!(state.job_attributes(old.number), RetriedAs);
    assert_eq!(
        [back, forth].map(|it| it.map(|it| &*it.id)),
        [Some("j"), Some("r")]
    );
    assert_eq!(state.recent_failures("event:e", cluster.now), 0);
}

#[test]
fn rerun_joins_no_job_but_can_be_joined() {
    let mut cluster = cluster();
    let keyed = |id| submit(id, "one").with(vec![Attribute::DedupKey("k".into())]);
    for id in ["j1", "j2"] {
        cluster.apply_all([vec![keyed(id)], exit(id, 1)].concat());
    }
    cluster.apply(submit("running", "one"));
    for (original, id) in [("j1", "r1"), ("j2", "r2")] {
        assert_eq!(reported(&cluster.retry(original, id, &[])), (id, false));
    }
    assert_eq!(reported(&cluster.apply(keyed("later"))), ("r1", false));
}

#[test]
fn job_is_rerun_once_even_after_its_rerun_is_evicted() {
    let mut cluster = cluster();
    cluster.run_job("j", 1);
    cluster.retry("j", "r1", &[]);
    cluster.restart();
    assert_eq!(reported(&cluster.retry("j", "r2", &[])), ("r1", true));
    cluster.apply_all(exit("r1", 0));
    (0..20).for_each(|later| cluster.run_job(&format!("later{later}"), 0));
    cluster.pass(86_400);
    assert_eq!(
        cluster.retry("j", "r3", &[]),
        Outcome::Refused(Refusal::Final)
    );
    assert_eq!(cluster.starts.len(), 22);
}

#[test]
fn failed_rerun_is_rerun_once() {
    let mut cluster = cluster();
    cluster.run_job("j", 1);
    cluster.retry("j", "r1", &[]);
    cluster.apply_all(exit("r1", 1));
    assert_eq!(reported(&cluster.retry("j", "r2", &[])), ("r1", true));
    assert_eq!(reported(&cluster.retry("r1", "r2", &[])), ("r2", false));
    assert_eq!(reported(&cluster.retry("r1", "r3", &[])), ("r2", true));
}

#[test]
fn rejected_rerun_leaves_no_job_and_stays_retryable() {
    let mut cluster = cluster();
    cluster.run_job("j1", 1);
    cluster.run_job("j2", 1);
    let kind = LimitKind::Job(JobLimit {
        amount: 1,
        ..JobLimit::default()
    });
    cluster.define(
        "e",
        vec![Limit {
            enabled: true,
            kind,
        }],
    );
    cluster.retry("j1", "r1", &[]);
    let reason = Reason::ConcurrencyLimited;
    assert_eq!(
        cluster.retry("j2", "r2", &[]),
        Outcome::Refused(Refusal::NotAdmitted { reason })
    );
    assert_eq!(cluster.ids(|it| it.retried = Some(false)), ["j2", "r1"]);
    cluster.apply_all(exit("r1", 0));
    assert_eq!(reported(&cluster.retry("j2", "r2", &[])), ("r2", false));
}

#[test]
fn only_unsuccessful_worker_jobs_are_rerun() {
    let mut cluster = cluster();
    cluster.run_job("good", 0);
    cluster.apply(submit("running", "e"));
    let permit = crate::quotas::harness::job("permit").submit();
    cluster.apply_all([vec![permit], exit("permit", 1)].concat());
    for id in ["good", "running", "permit"] {
        let outcome = cluster.retry(id, "r", &[]);
        assert!(
            matches!(outcome, Outcome::Refused(Refusal::Invalid(_))),
            "{id}"
        );
    }
}

#[test]
fn steps_of_a_bulk_action_share_one_audit_record() {
    let mut cluster = cluster();
    for (filter, continues) in [
        ("1", false),
        ("2", false),
        ("1", true),
        ("1", true),
        ("1", false),
    ] {
        let mut step = BulkStep::new(BulkKind::Retry, filter.as_bytes().into());
        (step.jobs, step.continues) = (10, continues);
        cluster.apply(Command::AuditBulk(Box::new(step)));
    }
    let state = &cluster.state;
    let jobs = |(number, _)| Some(state.audit_values(number)?.fields.last()?.after.clone());
    assert_eq!(
        Vec::from_iter(state.audit(None).take(3).filter_map(jobs)),
        [10, 10, 30].map(Value::Unsigned)
    );
}

#[test]
fn rerun_follows_an_edit_of_inherited_targets_only() {
    let mut cluster = cluster();
    let put = |target: &str| Command::PutEvent {
        event: Box::new(fermata_pool::command::Event {
            id: "e".into(),
            enabled: true,
            targets: vec![target.into()],
            ..Default::default()
        }),
        if_revision: None,
    };
    cluster.apply(put("s"));
    for (id, targets) in [("inherits", None), ("own", Some(vec!["s".into()]))] {
        cluster.apply(Command::Submit(Box::new(JobRequest {
            targets,
            ..request(id, "e")
        })));
        cluster.apply_all(exit(id, 1));
    }
    cluster.apply(put("other"));
    for (id, expected) in [("inherits", None), ("own", Some(vec!["s".into()]))] {
        let number = cluster.state.job(id).expect("a job").number;
        let (rerun, _) = cluster.state.rerun_of(number, "again").expect("a rerun");
        assert_eq!(rerun.targets, expected, "{id}");
    }
}
