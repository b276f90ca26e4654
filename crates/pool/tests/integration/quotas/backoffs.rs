//! Backoffs and throttled attempts.

use super::harness::{BEGIN, Cluster, bucket, job, on_each_format, slots};
use fermata_pool::command::{Command, Override};
use fermata_pool::limits::{JobLimit, Style};
use fermata_pool::outcome::JobStatus;
use fermata_pool::quota::{CODE_THROTTLED, Report, THROTTLES_MAX, Throttle};

fn back_off(scope: &str, for_s: u64) -> Command {
    Command::BackOff {
        scope: scope.into(),
        for_s,
    }
}

fn throttled(retry_after_s: u64) -> Report {
    Report {
        costs: Vec::new(),
        throttle: Some(Throttle {
            retry_after_s,
            window: None,
        }),
    }
}

#[test]
fn a_backoff_only_extends_and_survives_a_takeover_and_a_reset() {
    on_each_format(|formats| {
        let mut cluster = Cluster::new(formats);
        cluster.define("e", slots(JobLimit::default()));
        cluster.apply_all(vec![back_off("event:e", 30), back_off("event:e", 1)]);
        cluster.apply(job("j").of("e").submit());
        cluster.apply_all(vec![Command::Takeover, Command::ResetAll]);
        assert!(cluster.starts.is_empty());
        cluster.tick();
        assert_eq!((cluster.starts.len(), cluster.now), (1, BEGIN.plus_s(30)));
    });
}

#[test]
fn backoffs_and_overrides_are_independent() {
    on_each_format(|formats| {
        let mut cluster = Cluster::new(formats);
        cluster.define("e", vec![bucket("k", 9, 60, Style::Fixed)]);
        let hold = Override {
            count: Some(0),
            expires_at: Some(BEGIN.plus_s(7_200)),
            ..Override::default()
        };
        cluster.apply(Command::PutOverride {
            scope: "rate:k".into(),
            sizes: hold.clone(),
        });
        cluster.apply_all(vec![back_off("rate:k", 1), job("j").of("e").submit()]);
        cluster.now = BEGIN.plus_s(2);
        cluster.apply(back_off("rate:k", 60));
        assert_eq!(cluster.state.override_of("rate:k"), Some(&hold));
        cluster.apply(Command::DeleteOverride {
            scope: "rate:k".into(),
        });
        assert!(cluster.starts.is_empty());
        cluster.apply(Command::ClearBackoff {
            scope: "rate:k".into(),
        });
        assert_eq!(cluster.starts, ["j"]);
    });
}

#[test]
fn a_throttled_job_keeps_its_place_a_bounded_number_of_times() {
    on_each_format(|formats| {
        let mut cluster = Cluster::new(formats);
        let mut limits = slots(JobLimit {
            amount: 1,
            ..JobLimit::default()
        });
        limits.push(bucket("k", 99, 60, Style::Sliding));
        cluster.define("e", limits);
        cluster.apply_all(
            ["first", "second"]
                .map(|id| job(id).of("e").submit())
                .into(),
        );
        for round in 1..=THROTTLES_MAX {
            cluster.finish("first", throttled(5));
            cluster.tick();
            assert_eq!(cluster.now, BEGIN.plus_s(5 * u64::from(round)));
        }
        assert_eq!(cluster.starts, ["first"; 11]);
        assert_eq!(cluster.state.job("first").map(|it| it.job.retries), Some(0));
        cluster.finish("first", throttled(5));
        let failed = JobStatus::Complete {
            code: CODE_THROTTLED,
        };
        assert_eq!(cluster.state.job_status("first"), Some(failed));
        assert_eq!(cluster.state.job_status("second"), Some(JobStatus::Queued));
    });
}
