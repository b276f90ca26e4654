//! What one sender cannot do to another's audit records, idempotency keys and sessions (S110–S112).

use fermata_pool::ClusterState;
use fermata_pool::access::{ApiKey, BOOTSTRAP, Role};
use fermata_pool::attribute::Attribute;
use fermata_pool::audit::{AUDIT_RECORDS_MAX, Action};
use fermata_pool::command::{Command, Entry, Executor, JobRequest, Term, WorkerDefinition};
use fermata_pool::outcome::Outcome;
use fermata_pool::session::{ENDED_SESSIONS_MAX, Session};
use fermata_pool::time::{Instant, Stamp};

const NOW: Instant = Instant::from_ms(1_780_000_000_000);
const ID: &str = "key-0123456789abcdef0123456789abcdef";

fn apply_at(state: &mut ClusterState, at: Instant, command: Command) -> Outcome {
    let entry = Entry {
        term: Term(1),
        stamp: Stamp::utc(at),
        commands: vec![command.for_format(state.format())],
    };
    state
        .apply(1, &entry)
        .outcomes
        .expect("the current term")
        .remove(0)
}

fn apply(state: &mut ClusterState, command: Command) -> Outcome {
    apply_at(state, NOW, command)
}

fn pool_on(format: u32) -> ClusterState {
    let mut state = ClusterState::new();
    apply(&mut state, Command::Takeover);
    apply(&mut state, Command::RaiseFormat { to: format });
    let keys = [
        ("a", "a", Role::Submitter),
        ("a2", "a", Role::Submitter),
        ("b", "b", Role::Submitter),
        ("w", "w", Role::Worker),
    ];
    for (byte, (id, owner, role)) in (1..).zip(keys) {
        let key = ApiKey {
            id: id.into(),
            owner: owner.into(),
            role,
            hash: [byte; 32],
            ..ApiKey::default()
        };
        assert_eq!(
            apply(&mut state, Command::CreateKey(key.into())),
            Outcome::Done
        );
    }
    state
}

fn by(actor: &str, command: Command) -> Command {
    Command::By {
        actor: actor.into(),
        command: Box::new(command),
    }
}

#[test]
fn audit_records_displace_only_their_own_kind() {
    let mut state = pool_on(3);
    let of =
        |state: &ClusterState, action| state.audit(None).filter(|it| it.1.action == action).count();
    for max_jobs in (1..=2).cycle().take(AUDIT_RECORDS_MAX + 200) {
        let worker = WorkerDefinition {
            id: "s".into(),
            max_jobs: Some(max_jobs),
            ..WorkerDefinition::default()
        };
        let command = Command::PutWorker {
            worker,
            if_revision: None,
        };
        apply(&mut state, by("w@192.0.2.7", command));
    }
    assert_eq!(of(&state, Action::CreateKey), 4);
    assert_eq!(of(&state, Action::PutWorker), AUDIT_RECORDS_MAX);
    assert!(state.audit_values(204).is_none() && state.audit_values(205).is_some());
    for _ in 0..=AUDIT_RECORDS_MAX {
        apply(&mut state, by("bootstrap@192.0.2.7", Command::ResetAll));
    }
    assert_eq!(of(&state, Action::CreateKey), 0);
    assert_eq!(of(&state, Action::ResetAll), AUDIT_RECORDS_MAX);
    assert_eq!(of(&state, Action::PutWorker), AUDIT_RECORDS_MAX);
}

/// Returns the job's id and whether the submission was a repeat, or `None` if it was rejected.
fn submit(
    state: &mut ClusterState,
    key: &str,
    id: &str,
    is_derived: bool,
) -> Option<(String, bool)> {
    let request = JobRequest {
        id: id.into(),
        executor: Some(Executor::Caller),
        ..JobRequest::default()
    };
    let key = (!key.is_empty()).then(|| Attribute::Key(key.into()));
    let attributes = key
        .into_iter()
        .chain(is_derived.then_some(Attribute::DerivedId));
    match apply(
        state,
        Command::Submit(Box::new(request)).with(attributes.collect()),
    ) {
        Outcome::Job(it) => Some((it.job.to_string(), it.repeated)),
        _ => None,
    }
}

#[test]
fn each_owner_submits_a_derived_id_once() {
    let mut state = pool_on(3);
    assert_eq!(submit(&mut state, "b", ID, true), Some((ID.into(), false)));
    let of_a = format!("{ID}-e88ee67f59b63aff");
    assert_eq!(submit(&mut state, "b", &of_a, false), None, "reserved");
    assert_eq!(submit(&mut state, "a", ID, false), None, "explicit");
    // Frozen: a different id would turn a retry into a second job.
    assert_eq!(
        submit(&mut state, "a", ID, true),
        Some((of_a.clone(), false))
    );
    assert_eq!(
        submit(&mut state, "a2", ID, true),
        Some((of_a.clone(), true))
    );
    assert_eq!(submit(&mut state, "b", ID, true), Some((ID.into(), true)));
    let (of_admin, is_repeat) = submit(&mut state, BOOTSTRAP, ID, true).unwrap();
    assert!(!is_repeat && of_admin != of_a && of_admin != ID);
}

#[test]
fn retry_finds_a_submission_from_format_2_or_without_a_key() {
    // The first attempt is applied before the raise, after it, or after its own retry.
    for (key, position) in [("a", 0), ("a", 1), ("a", 2), ("", 0), ("", 1), ("", 2)] {
        let mut state = pool_on(2);
        let mut steps = vec!["raise", "retry"];
        steps.insert(position, "first");
        for step in steps {
            match step {
                "first" => assert!(submit(&mut state, key, ID, false).is_some()),
                "retry" => assert!(submit(&mut state, "a", ID, true).is_some()),
                _ => drop(apply(&mut state, Command::RaiseFormat { to: 3 })),
            }
        }
        assert_eq!(state.stats().submitted, 1, "{key:?} at {position}");
    }
}

fn end(key: &str, seconds: u64) -> Command {
    Command::EndSession {
        key: key.into(),
        ends_at: NOW.plus_s(seconds),
    }
}

fn has_ended(state: &ClusterState, key: &str, seconds: u64, generation: u64) -> bool {
    state.has_session_ended(key, Session::new(NOW.plus_s(seconds), generation))
}

#[test]
fn too_many_logouts_end_only_that_keys_sessions_and_revive_none() {
    assert!(matches!(
        apply(&mut pool_on(2), end("a", 9)),
        Outcome::Refused(_)
    ));
    let mut state = pool_on(3);
    apply(&mut state, end(BOOTSTRAP, 9));
    let most = ENDED_SESSIONS_MAX as u64;
    for seconds in (1..=most).chain(1..=most) {
        apply(&mut state, end("a", seconds));
    }
    assert!(has_ended(&state, "a", 1, 0) && !has_ended(&state, "a", 999, 0));
    apply(&mut state, end("a", most + 1));
    assert!(has_ended(&state, "a", 1, 0) && has_ended(&state, "a", 999, 0));
    assert!(!has_ended(&state, "a", 999, state.session_generation("a")));
    assert!(has_ended(&state, BOOTSTRAP, 9, 0) && !has_ended(&state, BOOTSTRAP, 8, 0));
    assert!(!has_ended(&state, "a2", 1, 0));
}

#[test]
fn logouts_are_forgotten_after_expiry_or_revocation() {
    let mut state = pool_on(3);
    let empty = state.ended_sessions_digest();
    for seconds in 0..2 * ENDED_SESSIONS_MAX as u64 {
        apply_at(&mut state, NOW.plus_s(seconds), end("a", seconds + 10));
    }
    assert_eq!(state.session_generation("a"), 0);
    assert_ne!(state.ended_sessions_digest(), empty);
    for command in [Command::RevokeKey { key: "a".into() }, end("a", 9_999)] {
        apply_at(&mut state, NOW.plus_s(999), command);
    }
    assert_eq!(state.ended_sessions_digest(), empty);
}
