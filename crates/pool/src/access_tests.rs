//! Limits of API keys, and the checks that `apply` repeats after the HTTP server (S58, S59).

use crate::engine::ClusterState;
use crate::model::access::{ApiKey, KEYS_MAX, REVOKED_MAX, Role};
use crate::model::command::{Command, Entry, Holder, JobRequest, Term};
use crate::model::definitions::WorkerDefinition;
use crate::model::outcome::{Outcome, Refusal};
use crate::model::time::Stamp;
use crate::schema::rows::RowKind;
use alloc::boxed::Box;
use alloc::{format, vec};

fn apply_after(state: &mut ClusterState, seconds: u64, command: Command) -> Option<Refusal> {
    let entry = Entry {
        term: Term(1),
        stamp: Stamp::utc(state.now().plus_s(seconds)),
        commands: vec![command],
    };
    match state.apply(1, &entry).outcomes.unwrap().remove(0) {
        Outcome::Refused(refusal) => Some(refusal),
        _ => None,
    }
}

fn accepts(state: &mut ClusterState, command: Command) -> bool {
    apply_after(state, 0, command).is_none()
}

fn create(number: usize, role: Role) -> Command {
    let id = format!("k{number}");
    let mut key = ApiKey {
        id: (*id).into(),
        owner: (*id).into(),
        role,
        ..ApiKey::default()
    };
    key.hash[..id.len()].copy_from_slice(id.as_bytes());
    Command::CreateKey(key.into())
}

fn revoke(number: usize) -> Command {
    Command::RevokeKey {
        key: format!("k{number}").into(),
    }
}

fn pool_with(keys: usize, role: Role) -> ClusterState {
    let mut state = ClusterState::new();
    apply_after(&mut state, 1, Command::Takeover);
    assert!(
        !accepts(&mut state, create(0, role)),
        "format 1 has no keys"
    );
    assert!(accepts(&mut state, Command::RaiseFormat { to: 2 }));
    assert!((0..keys).all(|number| accepts(&mut state, create(number, role))));
    state
}

#[test]
fn keys_and_revoked_hashes_are_bounded() {
    let mut state = pool_with(KEYS_MAX, Role::Viewer);
    let extra = create(KEYS_MAX, Role::Viewer);
    let too_many = Refusal::TooMany {
        most: KEYS_MAX as u64,
    };
    assert_eq!(apply_after(&mut state, 0, extra.clone()), Some(too_many));
    assert!(accepts(&mut state, revoke(0)) && accepts(&mut state, extra));
    assert!((0..=KEYS_MAX).all(|number| accepts(&mut state, revoke(number))));
    assert_eq!(state.revocations(), KEYS_MAX as u64 + 1);
    assert_eq!(state.count_rows(RowKind::RevokedKey) as u64, REVOKED_MAX);
}

#[test]
fn the_first_submission_owns_a_job_until_it_is_evicted() {
    let submit = |key: &str| Command::SubmitWith {
        request: Box::new(JobRequest {
            id: "j".into(),
            ..JobRequest::default()
        }),
        key: Some(key.into()),
        trace: None,
    };
    let mut state = pool_with(2, Role::Submitter);
    assert!(accepts(&mut state, submit("k0")));
    assert!(!accepts(&mut state, submit("k1")));
    let retention_s = state.settings().retention_s;
    apply_after(&mut state, retention_s.into(), revoke(0));
    assert_eq!(state.count_rows(RowKind::JobOrigin), 0);
    assert!(!accepts(&mut state, submit("k0")));
    assert!(accepts(&mut state, submit("k1")));
}

#[test]
fn an_online_worker_keeps_its_owner_until_it_is_deleted() {
    let term = |key: &str| Command::ClaimWorker {
        worker: "s".into(),
        key: key.into(),
    };
    let mut state = pool_with(2, Role::Worker);
    let worker = WorkerDefinition {
        id: "s".into(),
        ..WorkerDefinition::default()
    };
    let holder = Holder {
        worker: "s".into(),
        incarnation: "1".into(),
    };
    for command in [
        Command::PutWorker {
            worker,
            if_revision: None,
        },
        term("k0"),
        Command::WorkerSeen(holder),
    ] {
        assert!(accepts(&mut state, command));
    }
    assert!(!accepts(&mut state, term("k1")));
    assert!(accepts(
        &mut state,
        Command::DeleteWorker {
            worker: "s".into(),
            if_revision: None
        }
    ));
    assert_eq!(state.count_rows(RowKind::WorkerOwner), 0);
}

#[test]
fn billing_key_needs_format_5() {
    let key = ApiKey {
        id: "shop".into(),
        owner: "shop".into(),
        limits: true,
        capacity_keys: vec!["org".into()],
        ..ApiKey::default()
    };
    assert!(key.is_billing() && !key.may_set_limits());
    let mut state = pool_with(0, Role::Viewer);
    for to in 3..=5 {
        assert!(accepts(&mut state, Command::RaiseFormat { to }));
        assert_eq!(
            accepts(&mut state, Command::CreateKey(key.clone().into())),
            to == 5
        );
    }
}
