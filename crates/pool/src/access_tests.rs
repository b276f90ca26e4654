//! Limits of API keys, and the checks that `apply` repeats after the HTTP server (S58, S59).

use crate::engine::Pool;
use crate::model::access::{ApiKey, KEYS_MAX, REVOKED_MAX, Role};
use crate::model::command::{Claim, Command, Entry, Holder, Launch};
use crate::model::definitions::ServerDefinition;
use crate::model::outcome::{Outcome, Refusal};
use crate::model::time::Stamp;
use crate::schema::rows::RowKind;
use alloc::boxed::Box;
use alloc::{format, vec};

fn apply_after(pool: &mut Pool, seconds: u64, command: Command) -> Option<Refusal> {
    let entry = Entry {
        claim: Claim(1),
        stamp: Stamp::utc(pool.now().plus_s(seconds)),
        commands: vec![command],
    };
    match pool.apply(1, &entry).outcomes.unwrap().remove(0) {
        Outcome::Refused(refusal) => Some(refusal),
        _ => None,
    }
}

fn accepts(pool: &mut Pool, command: Command) -> bool {
    apply_after(pool, 0, command).is_none()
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

fn pool_with(keys: usize, role: Role) -> Pool {
    let mut pool = Pool::new();
    apply_after(&mut pool, 1, Command::Takeover);
    assert!(!accepts(&mut pool, create(0, role)), "format 1 has no keys");
    assert!(accepts(&mut pool, Command::RaiseFormat { to: 2 }));
    assert!((0..keys).all(|number| accepts(&mut pool, create(number, role))));
    pool
}

#[test]
fn keys_and_revoked_hashes_are_bounded() {
    let mut pool = pool_with(KEYS_MAX, Role::Viewer);
    let extra = create(KEYS_MAX, Role::Viewer);
    let too_many = Refusal::TooMany {
        most: KEYS_MAX as u64,
    };
    assert_eq!(apply_after(&mut pool, 0, extra.clone()), Some(too_many));
    assert!(accepts(&mut pool, revoke(0)) && accepts(&mut pool, extra));
    assert!((0..=KEYS_MAX).all(|number| accepts(&mut pool, revoke(number))));
    assert_eq!(pool.revocations(), KEYS_MAX as u64 + 1);
    assert_eq!(pool.count_rows(RowKind::RevokedKey) as u64, REVOKED_MAX);
}

#[test]
fn the_first_launch_owns_a_job_until_it_is_evicted() {
    let launch = |key: &str| Command::LaunchWith {
        launch: Box::new(Launch {
            id: "j".into(),
            ..Launch::default()
        }),
        key: Some(key.into()),
        trace: None,
    };
    let mut pool = pool_with(2, Role::Submitter);
    assert!(accepts(&mut pool, launch("k0")));
    assert!(!accepts(&mut pool, launch("k1")));
    let retention_s = pool.settings().retention_s;
    apply_after(&mut pool, retention_s.into(), revoke(0));
    assert_eq!(pool.count_rows(RowKind::JobOrigin), 0);
    assert!(!accepts(&mut pool, launch("k0")));
    assert!(accepts(&mut pool, launch("k1")));
}

#[test]
fn an_online_server_keeps_its_owner_until_it_is_deleted() {
    let claim = |key: &str| Command::ClaimServer {
        server: "s".into(),
        key: key.into(),
    };
    let mut pool = pool_with(2, Role::Worker);
    let server = ServerDefinition {
        id: "s".into(),
        ..ServerDefinition::default()
    };
    let holder = Holder {
        server: "s".into(),
        incarnation: "1".into(),
    };
    for command in [
        Command::PutServer {
            server,
            if_revision: None,
        },
        claim("k0"),
        Command::ServerSeen(holder),
    ] {
        assert!(accepts(&mut pool, command));
    }
    assert!(!accepts(&mut pool, claim("k1")));
    assert!(accepts(
        &mut pool,
        Command::DeleteServer {
            server: "s".into(),
            if_revision: None
        }
    ));
    assert_eq!(pool.count_rows(RowKind::ServerOwner), 0);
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
    let mut pool = pool_with(0, Role::Viewer);
    for to in 3..=5 {
        assert!(accepts(&mut pool, Command::RaiseFormat { to }));
        assert_eq!(
            accepts(&mut pool, Command::CreateKey(key.clone().into())),
            to == 5
        );
    }
}
