//! Pins the commands, attributes and rows of waiting permits, plans, declarations and keys (S221–S230).

use std::sync::Arc;

use fermata_pool::access::{ApiKey, Restrictions, Role};
use fermata_pool::attribute::Attribute;
use fermata_pool::command::{Command, Event, Executor, JobRequest, WorkerDefinition};
use fermata_pool::declaration::{Declaration, Ownership, Subject};
use fermata_pool::job::JobNumber;
use fermata_pool::limits::Limit;
use fermata_pool::named_quota::{Plan, PlanInheritance, Quota, QuotaUse};

use super::format_8_workers::{pinned, put};

#[test]
fn plans_declarations_and_usage_ids_are_restored() {
    let (mut quota, mut plan) = (Quota::new("q"), Plan::default());
    (plan.name, plan.weight, plan.limits.max) = ("gold".into(), 1, Some(2));
    (quota.per_tenant.max, quota.options.plans) = (Some(2), vec![plan]);
    quota.inheritance.push(PlanInheritance {
        plan: "gold".into(),
        followed: vec!["max".into()],
        lifted: vec!["queue".into()],
    });
    let declare = |ownership, max| {
        Command::Declare(Box::new(Declaration {
            subject: Subject::Quota("q".into()),
            limits: vec![("max".into(), [max, 0])],
            ownership,
        }))
    };
    let permit = Command::Submit(Box::new(JobRequest {
        id: "p".into(),
        limits: vec![Limit::quota("q")],
        executor: Some(Executor::Caller),
        ..JobRequest::default()
    }));
    let mut charge = Box::new(QuotaUse::new("q"));
    charge.is_charge = true;
    let commands = vec![
        Command::put_quota(quota.clone(), None, Vec::new(), Vec::new()),
        declare(Ownership::Replace, 1),
        declare(Ownership::Extend, 2),
        declare(Ownership::Keep, 3),
        put("e", Event::default()),
        Command::Declare(Box::new(Declaration {
            subject: Subject::Event("e".into()),
            limits: vec![("retries".into(), [3, 0])],
            ownership: Ownership::Extend,
        })),
        permit.with(vec![Attribute::Confirm, Attribute::OnlyImmediate]),
        Command::UseQuota(charge).with(vec![Attribute::UsageId("order".into())]),
    ];
    let state = pinned("declarations", commands);
    assert_eq!(
        state.quota("q").unwrap().definition.inheritance,
        quota.inheritance
    );
    assert!(state.event_declarations("e").unwrap().owns("retries"));
    let record = state.declarations("q");
    assert!(record.owns("max") && (1..=3).all(|max| record.has("max", [max, 0])));
    assert!(
        state
            .job_attributes(JobNumber(1))
            .contains(&Attribute::OnlyImmediate)
    );
}

#[test]
fn bound_keys_and_isolated_workers_are_restored() {
    let key = |id: &str, role, byte| {
        Arc::new(ApiKey {
            id: id.into(),
            owner: id.into(),
            hash: [byte; 32],
            role,
            ..ApiKey::default()
        })
    };
    let own = Restrictions {
        reads_own: true,
        ..Restrictions::default()
    };
    let worker = WorkerDefinition {
        id: "w".into(),
        ..WorkerDefinition::default()
    };
    let (shop, if_revision) = (key("shop", Role::Submitter, 1), None);
    let commands = vec![
        Command::CreateKey(Arc::clone(&shop)).with(vec![Attribute::ReadsBound]),
        Command::CreateKey(key("team", Role::Worker, 2))
            .with(vec![Attribute::Restrictions(Arc::new(own))]),
        Command::PutWorker {
            worker,
            if_revision,
        },
        Command::ClaimWorker {
            worker: "w".into(),
            key: "team".into(),
        },
    ];
    let state = pinned("keys", commands);
    assert!(state.reads_bound(&shop) && state.is_isolated("w"));
}
