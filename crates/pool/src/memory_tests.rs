//! Shared parameters and the memory budget (S56, S57).

use crate::engine::Pool;
use crate::engine::restore::Restore;
use crate::model::command::{Claim, Command, Entry, Executor, Launch};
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

fn apply_after(pool: &mut Pool, seconds: u64, commands: Vec<Command>) -> Vec<Outcome> {
    let entry = Entry {
        claim: Claim(1),
        stamp: Stamp::utc(pool.now().plus_s(seconds)),
        commands,
    };
    pool.apply(1, &entry).outcomes.unwrap()
}

fn apply(pool: &mut Pool, command: Command) -> Outcome {
    apply_after(pool, 0, vec![command]).remove(0)
}

fn submit(pool: &mut Pool, launch: Launch) -> Outcome {
    apply(pool, Command::Launch(Box::new(launch)))
}

/// A pool with the event `e` and, from format 2, the smallest budget.
fn pool_in(format: u32) -> Pool {
    let mut pool = Pool::new();
    let raise = Command::RaiseFormat { to: format };
    apply_after(
        &mut pool,
        1,
        vec![Command::Takeover, raise, SET_BUDGET, put_event(b'1')],
    );
    pool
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

/// Aborted at once, because there is no server.
fn inheriting(n: usize) -> Launch {
    Launch {
        id: format!("j{n}").into(),
        event: Some("e".into()),
        ..Launch::default()
    }
}

fn large(n: usize) -> Launch {
    Launch {
        params: Some(params(b'9')),
        ..inheriting(n)
    }
}

fn delayed(launch: Launch) -> Launch {
    Launch {
        delay_s: Some(600),
        ..launch
    }
}

/// Returns a restored copy, and the number of rows with parameters in the snapshot.
fn restored(pool: &mut Pool) -> (Pool, usize) {
    let (mut restore, mut copies) = (Restore::default(), 0);
    pool.begin_walk().unwrap();
    while pool.walk(7, &mut |row| {
        copies += usize::from(matches!(row, Row::Params(..) | Row::SharedParams(..)));
        restore.push(row.clone()).unwrap();
    }) {}
    let copy = restore.finish().unwrap();
    assert_eq!(copy.memory(), pool.memory());
    (copy, copies)
}

#[test]
fn inherited_params_are_stored_once_and_removed_with_their_last_job() {
    for (format, expected) in [(1, 1_001), (2, 2)] {
        let mut pool = pool_in(format);
        for n in 0..1_000 {
            submit(&mut pool, inheriting(n));
        }
        apply_after(&mut pool, 60, vec![put_event(b'2')]);
        submit(&mut pool, inheriting(1_000));
        let (mut pool, copies) = restored(&mut pool);
        assert_eq!(copies, expected);
        assert_eq!(
            pool.memory().used_bytes,
            (1_001 * 640 + 2_048 + copies * PARAMS_BYTES) as u64
        );
        assert_eq!(pool.job("j0").unwrap().params, Some(&*params(b'1')));
        assert_eq!(pool.job("j1000").unwrap().params, Some(&*params(b'2')));
        for (seconds, left) in [(3_540, 1), (60, 0)] {
            apply_after(&mut pool, seconds, vec![]);
            assert_eq!(restored(&mut pool).1, left);
        }
        assert_eq!(pool.memory().used_bytes, 0);
    }
}

#[test]
fn a_hash_collision_does_not_mix_up_params() {
    let mut pool = pool_in(2);
    submit(&mut pool, inheriting(0));
    let other = Cow::Owned(Params(params(b'2')));
    pool.jobs
        .load(Row::SharedParams(params_key(&params(b'1')), other));
    submit(&mut pool, inheriting(1));
    assert_eq!(pool.job("j1").unwrap().params, Some(&*params(b'1')));
}

#[test]
fn the_oldest_finished_jobs_go_first_and_then_launches_are_rejected() {
    let mut pool = pool_in(2);
    for n in 0..61 {
        submit(&mut pool, large(n));
    }
    apply_after(&mut pool, GRACE_S, vec![]);
    for n in 0..61 {
        assert!(pool.job(&format!("j{n}")).is_some());
        assert_ne!(submit(&mut pool, delayed(large(100 + n))), FULL);
        assert!(pool.job(&format!("j{n}")).is_none());
        assert!(pool.memory().used_bytes <= BUDGET_BYTES_MIN);
    }
    let caller = Launch {
        executor: Some(Executor::Caller),
        ..large(200)
    };
    submit(&mut pool, caller.clone());
    assert_eq!(submit(&mut pool, inheriting(201)), FULL);

    let (job, attempt) = (caller.id.clone(), 1);
    for command in [
        Command::Launch(Box::new(caller)),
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
        assert!(!matches!(apply(&mut pool, command), Outcome::Refused(_)));
    }
    assert_ne!(submit(&mut pool, delayed(large(201))), FULL);
    apply_after(&mut pool, GRACE_S - 1, vec![]);
    assert!(pool.job("j200").is_some());
    apply_after(&mut pool, 1, vec![]);
    assert!(pool.job("j200").is_none());
}

#[test]
fn a_flood_of_aborted_launches_is_bounded_within_the_grace_period() {
    let mut pool = pool_in(2);
    for n in 0..2_500 {
        assert_ne!(submit(&mut pool, large(n)), FULL);
        assert!(pool.memory().used_bytes <= GRACE_BYTES_MAX);
    }
    assert!(pool.job("j1500").is_some());
}

#[test]
fn dry_runs_agree_with_launches() {
    let mut pool = pool_in(2);
    let (at, calendar) = (pool.now(), |at| Stamp::utc(at).boundaries);
    let launch = |n: usize| match n % 5 {
        0 => large(n),
        1 => inheriting(n),
        2 => delayed(large(n)),
        3 => delayed(inheriting(n)),
        _ => Launch {
            executor: Some(Executor::Caller),
            ..inheriting(n)
        },
    };
    for batch in (0..400).map(launch).collect::<Vec<_>>().chunks(50) {
        let submissions = Vec::from_iter(batch.iter().map(|it| Submission::new(it, &[])));
        let mut dry_run = pool.dry_run_batch(&submissions, at, &calendar).unwrap();
        for (launch, submission) in batch.iter().zip(&submissions) {
            let predicted = [
                dry_run.predict(submission).err(),
                pool.dry_run(submission, at, &calendar).err(),
            ];
            dry_run.submit(submission);
            let is_full = submit(&mut pool, launch.clone()) == FULL;
            for refusal in predicted {
                assert_eq!(refusal, is_full.then_some(Refusal::ClusterFull));
            }
            assert_eq!(dry_run.pool().memory(), pool.memory());
        }
    }
    assert_eq!(submit(&mut pool, inheriting(400)), FULL);
}

#[test]
fn an_upgrade_over_the_default_budget_loses_nothing() {
    let mut pool = pool_in(1);
    for n in 0..100 {
        submit(&mut pool, large(n));
    }
    // Stands for a backlog that is too large to allocate in a test.
    pool.jobs.add_unfinished_bytes(2 * BUDGET_BYTES_DEFAULT);
    let budget = Some(pool.memory().used_bytes * 5 / 4);
    for n in [100, 101] {
        apply_after(&mut pool, 60, vec![Command::RaiseFormat { to: 2 }]);
        assert_eq!(pool.memory().budget_bytes, budget);
        assert_ne!(submit(&mut pool, large(n)), FULL);
    }
    assert_eq!(pool.job_counts().finished, 102);
}

#[test]
fn format_1_and_invalid_budgets_are_rejected() {
    for (format, bytes) in [
        (1, BUDGET_BYTES_MIN),
        (2, BUDGET_BYTES_MIN - 1),
        (2, BUDGET_BYTES_MAX + 1),
    ] {
        let mut pool = pool_in(format);
        let digest = pool.digest();
        let outcome = apply(&mut pool, Command::SetMemoryBudget { bytes });
        assert!(matches!(outcome, Outcome::Refused(Refusal::Invalid(_))));
        assert_eq!(pool.digest(), digest);
    }
    let mut restore = Restore::default();
    restore
        .push(Row::Header(Box::new(pool_in(1).header), 0))
        .unwrap();
    assert!(restore.push(Row::MemoryBudget(BUDGET_BYTES_MIN)).is_err());
}
