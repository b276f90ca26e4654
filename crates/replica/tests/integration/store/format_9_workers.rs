//! Pins the commands, attributes and notes of format 9 for lost, finished and held attempts (S248, S249, S253).

use fermata_pool::attribute::Attribute;
use fermata_pool::command::{Command, Event, Holder, RunAhead, WorkerDefinition};
use fermata_pool::job::JobNumber;
use fermata_pool::outcome::JobStatus;

use super::format_8_workers::{pinned_on, put, submit};

#[test]
fn lost_and_finished_jobs_are_restored() {
    let worker = WorkerDefinition {
        id: "w".into(),
        enabled: true,
        ..WorkerDefinition::default()
    };
    let holder = Holder {
        worker: "w".into(),
        incarnation: "1".into(),
    };
    let (attempt, if_revision) = (1, None);
    let started = |job: &str| Command::Started {
        job: job.into(),
        attempt,
        from: None,
    };
    let completed = Command::Completed {
        job: "late".into(),
        attempt,
        code: 0,
        description: "".into(),
        from: None,
    };
    let commands = vec![
        put("a", Event::default()),
        Command::PutWorker {
            worker,
            if_revision,
        },
        Command::WorkerSeen(holder.clone()),
        Command::RequeueIfLost(holder.clone()),
        submit("lost", "a"),
        submit("late", "a"),
        started("lost"),
        started("late"),
        Command::Cancel { job: "late".into() },
        completed.with(vec![Attribute::Finished]),
        Command::WorkerLost(holder),
    ];
    let state = pinned_on(9, "losses", commands);
    assert_eq!(state.job_attributes(JobNumber(1)), [Attribute::Losses(1)]);
    assert_eq!(state.job_status("lost"), Some(JobStatus::Queued));
    assert_eq!(
        state.job_status("late"),
        Some(JobStatus::Complete { code: 0 })
    );
}

#[test]
fn held_and_returned_jobs_are_restored() {
    let worker = WorkerDefinition {
        id: "w".into(),
        enabled: true,
        max_jobs: Some(1),
        ..WorkerDefinition::default()
    };
    let holder = Holder {
        worker: "w".into(),
        incarnation: "1".into(),
    };
    let (attempt, if_revision) = (1, None);
    let run_ahead = Command::RunAhead(RunAhead {
        holder: holder.clone(),
        events: [("a".into(), 1)].into(),
    });
    let commands = vec![
        put("a", Event::default()),
        Command::PutWorker {
            worker,
            if_revision,
        },
        Command::WorkerSeen(holder.clone()),
        Command::RequeueIfLost(holder.clone()),
        run_ahead.clone(),
        submit("held", "a"),
        submit("returned", "a"),
        run_ahead,
        Command::AttemptUnreceived {
            job: "returned".into(),
            attempt,
            from: holder,
        },
        Command::Cancel { job: "held".into() }.with(vec![Attribute::UnlessBegun]),
    ];
    let state = pinned_on(9, "run-ahead", commands);
    let held = state.job("held").unwrap().job;
    assert!(held.is_held_ahead() && held.is_cancelled_unless_begun());
    let returned = state.job("returned").unwrap().job;
    assert_eq!((returned.attempt, returned.requeued), (1, true));
}
