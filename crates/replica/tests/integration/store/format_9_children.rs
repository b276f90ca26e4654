//! Pins the command that cancels a child, and the attribute and row of a key that is kept to its tenants (S230, S241).

use std::sync::Arc;

use fermata_pool::access::{ApiKey, Restrictions, Role};
use fermata_pool::attribute::Attribute;
use fermata_pool::children::{ChildId, ChildRequest, FanOutId, Spawn};
use fermata_pool::command::{Command, Event, Holder, WorkerDefinition};
use fermata_pool::job::JobNumber;

use super::format_8_workers::{pinned_on, put, submit};

#[test]
fn key_with_tenants_is_restored() {
    let key = Arc::new(ApiKey {
        id: "acme".into(),
        owner: "shop".into(),
        role: Role::Submitter,
        ..ApiKey::default()
    });
    let restrictions = Restrictions {
        tenants: Some(vec!["acme".into()]),
        ..Restrictions::default()
    };
    let create = Command::CreateKey(Arc::clone(&key)).with(vec![
        Attribute::Restrictions(Arc::new(restrictions)),
        Attribute::ReadsBound,
        Attribute::ReadsTenants,
    ]);
    assert!(pinned_on(9, "tenant-keys", vec![create]).reads_tenants(&key));
}

#[test]
fn cancelled_child_is_restored() {
    let worker = WorkerDefinition {
        id: "w".into(),
        enabled: true,
        ..WorkerDefinition::default()
    };
    let (parent, attempt) = (JobNumber(1), 1);
    let child = Arc::new(ChildRequest {
        event: "a".into(),
        ..ChildRequest::default()
    });
    let completed = Command::Completed {
        job: "p".into(),
        attempt,
        code: 0,
        description: "".into(),
        from: None,
    };
    let commands = vec![
        put("a", Event::default()),
        Command::PutWorker {
            worker,
            if_revision: None,
        },
        Command::WorkerSeen(Holder {
            worker: "w".into(),
            incarnation: "1".into(),
        }),
        submit("p", "a"),
        Command::Started {
            job: "p".into(),
            attempt,
            from: None,
        },
        Command::Spawn(Box::new(Spawn {
            job: "p".into(),
            attempt,
            children: vec![child; 2],
            ..Spawn::default()
        })),
        completed.with(vec![Attribute::Children(2)]),
        Command::CancelChild(ChildId {
            fan_out: FanOutId {
                job: parent,
                attempt,
            },
            position: 1,
        }),
    ];
    let state = pinned_on(9, "cancelled-children", commands);
    let counts = state.child_counts(parent).unwrap();
    assert_eq!((counts.total, counts.failed), (2, 1));
}
