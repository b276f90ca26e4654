use super::*;
use fermata_pool::command::WorkerDefinition;
use std::slice::from_ref;

const SECOND: i64 = 1_000_000;
const TIMEOUTS: Timeouts = Timeouts {
    worker_us: 30 * SECOND,
    job_us: 120 * SECOND,
};

fn holder(incarnation: &str) -> Holder {
    Holder {
        worker: "s1".into(),
        incarnation: incarnation.into(),
    }
}

fn worker(online: bool, jobs: u32, heard_s: i64) -> Worker {
    Worker {
        definition: WorkerDefinition {
            id: "s1".into(),
            ..WorkerDefinition::default()
        },
        revision: 1,
        incarnation: Some("a".into()),
        online,
        draining: false,
        superseded: Vec::new(),
        seen_under: 1,
        heard_at: Instant::from_us(heard_s * SECOND),
        told_until: Instant::EPOCH,
        jobs,
        used: jobs,
        is_busy: false,
        has_extra_place: false,
    }
}

fn leases() -> Leases {
    let mut leases = Leases::default();
    leases.set_timeouts(TIMEOUTS);
    leases
}

fn load(leases: &mut Leases, worker: &Worker, at_s: i64, now_s: i64) {
    let at = Instant::from_us(at_s * SECOND);
    leases.load_worker(worker, at, now_s * SECOND);
}

fn due(leases: &mut Leases, at_s: i64) -> Vec<Due> {
    leases.due(at_s * SECOND)
}

fn next_s(leases: &Leases) -> Option<i64> {
    leases.next_due_us().map(|us| us / SECOND)
}

#[test]
fn first_renewal_is_committed_and_later_ones_stay_in_memory() {
    let mut leases = leases();
    let a = holder("a");
    assert_eq!(leases.renew_worker(&a, 0, false), Renewal::Commit);
    leases.worker_renewal_committed(&a, 0);
    assert_eq!(
        leases.renew_worker(&a, 10 * SECOND, true),
        Renewal::InMemory
    );
    assert_eq!(next_s(&leases), Some(40));
    assert_eq!(
        leases.renew_worker(&a, 5 * SECOND, true),
        Renewal::InMemory,
        "one that arrived earlier and was confirmed later"
    );
    assert_eq!(next_s(&leases), Some(40), "a deadline never moves back");
    assert_eq!(
        leases.renew_worker(&a, 11 * SECOND, false),
        Renewal::Commit,
        "the state does not list the server as online"
    );
    assert_eq!(
        leases.renew_worker(&holder("b"), 12 * SECOND, false),
        Renewal::Commit,
        "a new incarnation"
    );
}

#[test]
fn silence_makes_a_worker_offline_and_then_lost() {
    let mut leases = leases();
    let a = holder("a");
    leases.worker_renewal_committed(&a, 0);
    assert_eq!(due(&mut leases, 29), []);
    let offline = Due::Offline(a.clone());
    assert_eq!(due(&mut leases, 30), from_ref(&offline));
    assert_eq!(due(&mut leases, 31), [], "an expiry is returned once");
    leases.ended(&offline, ExpiryResult::Failed);
    assert_eq!(
        due(&mut leases, 31),
        from_ref(&offline),
        "and again if it failed"
    );
    leases.ended(&offline, ExpiryResult::Committed);
    assert_eq!(next_s(&leases), Some(150));
    assert_eq!(due(&mut leases, 149), []);
    let lost = Due::Lost(a);
    assert_eq!(due(&mut leases, 150), from_ref(&lost));
    leases.ended(&lost, ExpiryResult::Committed);
    assert_eq!(next_s(&leases), None);
}

#[test]
fn rejected_expiry_drops_lease() {
    let mut leases = leases();
    leases.worker_renewal_committed(&holder("a"), 0);
    for expiry in due(&mut leases, 30) {
        leases.ended(&expiry, ExpiryResult::Refused);
    }
    leases.put_caller("j", 30, 0, true);
    for expiry in due(&mut leases, 30) {
        leases.ended(&expiry, ExpiryResult::Refused);
    }
    assert_eq!(next_s(&leases), None);
}

#[test]
fn renewal_during_pending_expiry_is_committed() {
    let mut leases = leases();
    let a = holder("a");
    leases.worker_renewal_committed(&a, 0);
    let offline = Due::Offline(a.clone());
    assert_eq!(due(&mut leases, 30), from_ref(&offline));
    assert_eq!(leases.renew_worker(&a, 30 * SECOND, true), Renewal::Commit);
    leases.worker_renewal_committed(&a, 30 * SECOND);
    leases.ended(&offline, ExpiryResult::Committed);
    assert_eq!(
        next_s(&leases),
        Some(60),
        "the renewal came last and stands"
    );
    assert_eq!(
        leases.renew_worker(&a, 31 * SECOND, true),
        Renewal::InMemory
    );
}

#[test]
fn pending_renewal_prevents_expiry() {
    let mut leases = leases();
    load(&mut leases, &worker(false, 1, 0), 100, 100);
    assert_eq!(next_s(&leases), Some(150));
    assert_eq!(
        leases.renew_worker(&holder("a"), 149 * SECOND, false),
        Renewal::Commit
    );
    assert_eq!(due(&mut leases, 151), []);
    leases.worker_renewal_committed(&holder("a"), 149 * SECOND);
    assert_eq!(next_s(&leases), Some(179));
}

#[test]
fn new_leader_resumes_leases_from_state() {
    let loaded = |worker: &Worker| {
        let mut leases = leases();
        load(&mut leases, worker, 1_000, 7);
        leases
    };
    let mut renewed = loaded(&worker(true, 1, 1_000));
    assert_eq!(next_s(&renewed), Some(37), "a full new lease");
    assert_eq!(
        renewed.renew_worker(&holder("a"), 8 * SECOND, true),
        Renewal::Commit,
        "the first renewal in this term"
    );
    assert_eq!(next_s(&loaded(&worker(true, 1, 980))), Some(17));
    assert_eq!(next_s(&loaded(&worker(false, 1, 980))), Some(137));
    assert_eq!(
        next_s(&loaded(&worker(false, 0, 980))),
        None,
        "offline with nothing to lose"
    );
    let mut overdue = loaded(&worker(true, 1, 0));
    let offline = Due::Offline(holder("a"));
    assert_eq!(due(&mut overdue, 7), from_ref(&offline));
    overdue.ended(&offline, ExpiryResult::Committed);
    assert_eq!(due(&mut overdue, 7), [Due::Lost(holder("a"))]);
}

#[test]
fn a_callers_lease_has_its_own_length() {
    let mut leases = leases();
    assert_eq!(leases.renew_caller("j", 0), Renewal::Commit);
    leases.put_caller("j", 10, 0, true);
    leases.put_caller("k", 60, 0, true);
    assert_eq!(leases.renew_caller("j", 5 * SECOND), Renewal::InMemory);
    assert_eq!(next_s(&leases), Some(15));
    let expired = Due::Expired("j".into());
    assert_eq!(due(&mut leases, 15), from_ref(&expired));
    assert_eq!(leases.renew_caller("j", 15 * SECOND), Renewal::Commit);
    leases.ended(&expired, ExpiryResult::Failed);
    assert_eq!(due(&mut leases, 16), from_ref(&expired));
    leases.ended(&expired, ExpiryResult::Committed);
    assert_eq!(next_s(&leases), Some(60));
}

/// An expiry with an unknown outcome could still commit after an in-memory renewal (S41).
#[test]
fn renewal_after_failed_expiry_is_committed() {
    let mut leases = leases();
    leases.put_caller("j", 10, 0, true);
    let expired = Due::Expired("j".into());
    assert_eq!(due(&mut leases, 10), from_ref(&expired));
    leases.ended(&expired, ExpiryResult::Failed);
    assert_eq!(leases.renew_caller("j", 11 * SECOND), Renewal::Commit);
}

/// Cancelling a dead caller's job must not hold its slot for another lease (S46).
#[test]
fn job_changes_do_not_renew_lease() {
    let mut leases = leases();
    leases.ensure_caller("j", 10, 0, true);
    leases.ensure_caller("j", 10, 5 * SECOND, true);
    assert_eq!(next_s(&leases), Some(10));
    let expired = Due::Expired("j".into());
    assert_eq!(due(&mut leases, 10), from_ref(&expired));
    leases.ensure_caller("j", 10, 10 * SECOND, true);
    leases.ended(&expired, ExpiryResult::Committed);
    assert_eq!(next_s(&leases), Some(20), "the retry has a new lease");
}

#[test]
fn new_leader_commits_first_renewal_of_each_caller() {
    let mut leases = leases();
    let lease = LeaseView {
        job: "j",
        lease_s: 30,
        heard_at: Instant::from_us(90 * SECOND),
        seen: false,
    };
    leases.load_caller(&lease, Instant::from_us(100 * SECOND), 0);
    assert_eq!(next_s(&leases), Some(20));
    assert_eq!(leases.renew_caller("j", SECOND), Renewal::Commit);
    assert_eq!(next_s(&leases), Some(31));
    leases.put_caller("j", 30, SECOND, true);
    assert_eq!(leases.renew_caller("j", 2 * SECOND), Renewal::InMemory);
}

#[test]
fn expiries_per_call_are_bounded() {
    let mut leases = leases();
    for number in 0..=DUE_MAX {
        leases.put_caller(&format!("j{number}"), 30, 0, true);
    }
    assert_eq!(due(&mut leases, 30).len(), DUE_MAX);
    assert_eq!(due(&mut leases, 30).len(), 1);
}

#[test]
fn finished_job_drops_caller_lease() {
    let mut leases = leases();
    leases.put_caller("j", 86_400, 0, true);
    leases.put_caller("k", 60, 0, true);
    let expired = Due::Expired("k".into());
    assert_eq!(due(&mut leases, 60), from_ref(&expired));
    for job in ["j", "k", "nobody"] {
        leases.remove_caller(job);
    }
    leases.ended(&expired, ExpiryResult::Failed);
    assert_eq!(next_s(&leases), None);
}

#[test]
fn jobs_are_kept_for_longest_granted_lease() {
    let a = holder("a");
    let shorter = Timeouts {
        worker_us: 3 * SECOND,
        job_us: SECOND,
    };
    let offline = Due::Offline(a.clone());
    let lost = [Due::Lost(a.clone())];

    let mut leases = leases();
    leases.worker_renewal_committed(&a, 0);
    leases.set_timeouts(shorter);
    assert_eq!(next_s(&leases), Some(30), "no renewal since the change");
    assert_eq!(
        leases.renew_worker(&a, 10 * SECOND, true),
        Renewal::InMemory
    );
    assert_eq!(
        next_s(&leases),
        Some(13),
        "the offline timeout shortens at once"
    );
    assert_eq!(due(&mut leases, 13), from_ref(&offline));
    leases.ended(&offline, ExpiryResult::Committed);
    assert_eq!(due(&mut leases, 149), [], "the answer may not have arrived");
    assert_eq!(due(&mut leases, 150), lost);

    // The state stores this deadline, so it survives a failover.
    let mut leases = Leases::default();
    leases.set_timeouts(shorter);
    let row = Worker {
        told_until: Instant::from_us(1_140 * SECOND),
        ..worker(false, 1, 1_000)
    };
    load(&mut leases, &row, 1_000, 0);
    assert_eq!(due(&mut leases, 139), []);
    assert_eq!(due(&mut leases, 140), lost);
}
