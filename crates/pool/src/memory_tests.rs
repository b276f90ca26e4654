//! Shared parameters and the memory budget (S56, S57).

use crate::engine::ClusterState;
use crate::engine::restore::Restore;
use crate::model::command::{Command, Entry, Executor, JobRequest, Term};
use crate::model::definitions::{Event, ResolveLimits};
use crate::model::job::Params;
use crate::model::memory::{
    BUDGET_BYTES_DEFAULT, BUDGET_BYTES_MAX, BUDGET_BYTES_MIN, GRACE_BYTES_MAX, GRACE_S,
};
use crate::model::outcome::{Outcome, Refusal};
use crate::model::submission::Submission;
use crate::model::time::Stamp;
use crate::parts::jobs::params_key;
use crate::schema::rows::Row;
use crate::schema::tables::Tables;
use alloc::borrow::Cow;
use alloc::boxed::Box;
use alloc::vec::Vec;
use alloc::{format, vec};

const PARAMS_BYTES: usize = 16_384;

const SET_BUDGET: Command = Command::SetMemoryBudget {
    bytes: BUDGET_BYTES_MIN,
};

const FULL: Outcome = Outcome::Refused(Refusal::ClusterFull);

fn apply_after(state: &mut ClusterState, seconds: u64, commands: Vec<Command>) -> Vec<Outcome> {
    let entry = Entry {
        term: Term(1),
        stamp: Stamp::utc(state.now().plus_s(seconds)),
        commands,
    };
    state.apply(1, &entry).outcomes.unwrap()
}

fn apply(state: &mut ClusterState, command: Command) -> Outcome {
    apply_after(state, 0, vec![command]).remove(0)
}

fn submit(state: &mut ClusterState, request: JobRequest) -> Outcome {
    apply(state, Command::Submit(Box::new(request)))
}

/// A pool with the event `e` and, from format 2, the smallest budget.
fn pool_in(format: u32) -> ClusterState {
    let mut state = ClusterState::new();
    let raise = Command::RaiseFormat { to: format };
    apply_after(
        &mut state,
        1,
        vec![Command::Takeover, raise, SET_BUDGET, put_event(b'1')],
    );
    state
}

fn params(digit: u8) -> Box<[u8]> {
    vec![digit; PARAMS_BYTES].into()
}

fn put_event(digit: u8) -> Command {
    let event = Event {
        id: "e".into(),
        enabled: true,
        params: Some(params(digit)),
        resolve: ResolveLimits::FirstStart,
        ..Event::default()
    };
    Command::PutEvent {
        event: Box::new(event),
        if_revision: None,
    }
}

/// Aborted at once, because there is no worker.
fn inheriting(n: usize) -> JobRequest {
    JobRequest {
        id: format!("j{n}").into(),
        event: Some("e".into()),
        ..JobRequest::default()
    }
}

fn large(n: usize) -> JobRequest {
    JobRequest {
        params: Some(params(b'9')),
        ..inheriting(n)
    }
}

fn delayed(request: JobRequest) -> JobRequest {
    JobRequest {
        delay_s: Some(600),
        ..request
    }
}

/// Returns a restored copy, and the number of rows with parameters in the snapshot.
fn restored(state: &mut ClusterState) -> (ClusterState, usize) {
    let (mut restore, mut copies) = (Restore::default(), 0);
    state.begin_walk().unwrap();
    while state.walk(7, &mut |row| {
        copies += usize::from(matches!(row, Row::Params(..) | Row::SharedParams(..)));
        restore.push(row.clone()).unwrap();
    }) {}
    let copy = restore.finish().unwrap();
    assert_eq!(copy.memory(), state.memory());
    (copy, copies)
}

#[test]
fn inherited_params_are_stored_once_and_removed_with_their_last_job() {
    for (format, expected) in [(1, 1_001), (2, 2)] {
        let mut state = pool_in(format);
        for n in 0..1_000 {
            submit(&mut state, inheriting(n));
        }
        apply_after(&mut state, 60, vec![put_event(b'2')]);
        submit(&mut state, inheriting(1_000));
        let (mut state, copies) = restored(&mut state);
        assert_eq!(copies, expected);
        assert_eq!(
            state.memory().used_bytes,
            (1_001 * 640 + 2_048 + copies * PARAMS_BYTES) as u64
        );
        assert_eq!(state.job("j0").unwrap().params, Some(&*params(b'1')));
        assert_eq!(state.job("j1000").unwrap().params, Some(&*params(b'2')));
        for (seconds, left) in [(3_540, 1), (60, 0)] {
            apply_after(&mut state, seconds, vec![]);
            assert_eq!(restored(&mut state).1, left);
        }
        assert_eq!(state.memory().used_bytes, 0);
    }
}

#[test]
fn a_hash_collision_does_not_mix_up_params() {
    let mut state = pool_in(2);
    submit(&mut state, inheriting(0));
    let other = Cow::Owned(Params(params(b'2')));
    state
        .jobs
        .load(Row::SharedParams(params_key(&params(b'1')), other));
    submit(&mut state, inheriting(1));
    assert_eq!(state.job("j1").unwrap().params, Some(&*params(b'1')));
}

#[test]
fn the_oldest_finished_jobs_go_first_and_then_submissions_are_rejected() {
    let mut state = pool_in(2);
    for n in 0..61 {
        submit(&mut state, large(n));
    }
    apply_after(&mut state, GRACE_S, vec![]);
    for n in 0..61 {
        assert!(state.job(&format!("j{n}")).is_some());
        assert_ne!(submit(&mut state, delayed(large(100 + n))), FULL);
        assert!(state.job(&format!("j{n}")).is_none());
        assert!(state.memory().used_bytes <= BUDGET_BYTES_MIN);
    }
    let caller = JobRequest {
        executor: Some(Executor::Caller),
        ..large(200)
    };
    submit(&mut state, caller.clone());
    assert_eq!(submit(&mut state, inheriting(201)), FULL);

    let (job, attempt) = (caller.id.clone(), 1);
    for command in [
        Command::Submit(Box::new(caller)),
        put_event(b'2'),
        Command::Started {
            job: job.clone(),
            attempt,
            from: None,
        },
        Command::Completed {
            job,
            attempt,
            code: 0,
            description: "".into(),
            from: None,
        },
    ] {
        assert!(!matches!(apply(&mut state, command), Outcome::Refused(_)));
    }
    assert_ne!(submit(&mut state, delayed(large(201))), FULL);
    apply_after(&mut state, GRACE_S - 1, vec![]);
    assert!(state.job("j200").is_some());
    apply_after(&mut state, 1, vec![]);
    assert!(state.job("j200").is_none());
}

#[test]
fn a_flood_of_aborted_submissions_is_bounded_within_the_grace_period() {
    let mut state = pool_in(2);
    for n in 0..2_500 {
        assert_ne!(submit(&mut state, large(n)), FULL);
        assert!(state.memory().used_bytes <= GRACE_BYTES_MAX);
    }
    assert!(state.job("j1500").is_some());
}

#[test]
fn dry_runs_agree_with_submissions() {
    let mut state = pool_in(2);
    let (at, calendar) = (state.now(), |at| Stamp::utc(at).boundaries);
    let submit_job = |n: usize| match n % 5 {
        0 => large(n),
        1 => inheriting(n),
        2 => delayed(large(n)),
        3 => delayed(inheriting(n)),
        _ => JobRequest {
            executor: Some(Executor::Caller),
            ..inheriting(n)
        },
    };
    for batch in (0..400).map(submit_job).collect::<Vec<_>>().chunks(50) {
        let submissions = Vec::from_iter(batch.iter().map(|it| Submission::new(it, &[])));
        let mut dry_run = state.dry_run_batch(&submissions, at, &calendar).unwrap();
        for (submit_job, submission) in batch.iter().zip(&submissions) {
            let predicted = [
                dry_run.predict(submission).err(),
                state.dry_run(submission, at, &calendar).err(),
            ];
            dry_run.submit(submission);
            let is_full = submit(&mut state, submit_job.clone()) == FULL;
            for refusal in predicted {
                assert_eq!(refusal, is_full.then_some(Refusal::ClusterFull));
            }
            assert_eq!(dry_run.pool().memory(), state.memory());
        }
    }
    assert_eq!(submit(&mut state, inheriting(400)), FULL);
}

#[test]
fn an_upgrade_over_the_default_budget_loses_nothing() {
    let mut state = pool_in(1);
    for n in 0..100 {
        submit(&mut state, large(n));
    }
    // Stands for a backlog that is too large to allocate in a test.
    state.jobs.add_unfinished_bytes(2 * BUDGET_BYTES_DEFAULT);
    let budget = Some(state.memory().used_bytes * 5 / 4);
    for n in [100, 101] {
        apply_after(&mut state, 60, vec![Command::RaiseFormat { to: 2 }]);
        assert_eq!(state.memory().budget_bytes, budget);
        assert_ne!(submit(&mut state, large(n)), FULL);
    }
    assert_eq!(state.job_counts().finished, 102);
}

#[test]
fn format_1_and_invalid_budgets_are_rejected() {
    for (format, bytes) in [
        (1, BUDGET_BYTES_MIN),
        (2, BUDGET_BYTES_MIN - 1),
        (2, BUDGET_BYTES_MAX + 1),
    ] {
        let mut state = pool_in(format);
        let digest = state.digest();
        let outcome = apply(&mut state, Command::SetMemoryBudget { bytes });
        assert!(matches!(outcome, Outcome::Refused(Refusal::Invalid(_))));
        assert_eq!(state.digest(), digest);
    }
    let mut restore = Restore::default();
    restore
        .push(Row::Header(Box::new(pool_in(1).header), 0))
        .unwrap();
    assert!(restore.push(Row::MemoryBudget(BUDGET_BYTES_MIN)).is_err());
}
