//! The checker of schedules finds each kind of violation.

use fermata_audit::schedules::{ScheduleHistory, ScheduledJob};

/// Checks jobs, given by their due time, submission and end, against the due times 10, 20 and 30.
fn check(jobs: &[(i64, i64, Option<i64>)], not_run: u64) -> String {
    let job = |(number, &(due_us, submitted_us, ended_us))| ScheduledJob {
        id: format!("j{number}"),
        due_us,
        submitted_us,
        ended_us,
    };
    let history = ScheduleHistory {
        due_us: [10, 20, 30].into(),
        jobs: jobs.iter().enumerate().map(job).collect(),
        not_run,
    };
    history.check().join("; ")
}

#[test]
fn each_due_time_needs_one_job_or_one_record() {
    let first = (10, 11, Some(12));
    for (second, not_run, expected) in [
        ((30, 30, None), 1, ""),
        ((10, 13, None), 1, "j1 is a second job for 10"),
        ((25, 25, None), 1, "j1 ran for 25, which is no due time"),
        ((20, 19, None), 1, "j1 was submitted before it was due"),
        ((20, 20, None), 0, "3 due times became 2 jobs and 0 records"),
        ((20, 20, None), 2, "3 due times became 2 jobs and 2 records"),
    ] {
        assert_eq!(check(&[first, second], not_run), expected);
    }
    let overlapping = check(&[(10, 10, Some(21)), (20, 20, None)], 1);
    assert_eq!(overlapping, "j1 was submitted before j0 ended");
}
