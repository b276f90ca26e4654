//! A throttled job is requeued without using a retry, a bounded number of times.
//!
//! > S67: The job is requeued without using a retry. A job is requeued this way at most 10 times.
//!
//! Any earlier attempt that is not known to have been throttled may have used a retry. The history
//! must stay below the limit on backoffs (S66).

use crate::quota::history::{Disposition, History};
use crate::quota::report::{Invariant, Report};

const THROTTLES_MAX: u32 = 10;

pub(super) fn check(history: &History, report: &mut Report) {
    for (id, job) in &history.jobs {
        let attempts = (id.clone(), 0)..=(id.clone(), u32::MAX);
        let (mut sent, mut requeued) = (0, 0);
        for ((_, attempt), completion) in history.completions.range(attempts) {
            let is_throttled = completion.throttle.is_some();
            let has_retry = attempt.saturating_sub(1 + requeued) < job.retries;
            let problem = match completion.disposition {
                Some(Disposition::Requeued) if is_throttled => {
                    requeued += 1;
                    (requeued > THROTTLES_MAX).then_some("was requeued too often")
                }
                Some(_) if is_throttled && sent < THROTTLES_MAX => {
                    Some("was throttled but not requeued")
                }
                Some(Disposition::Complete) if completion.code != 0 && has_retry => {
                    Some("failed with a retry left, but was not retried")
                }
                _ => None,
            };
            if let Some(problem) = problem {
                let what = format!("{id} attempt {attempt} {problem}");
                report.violate(Invariant::Throttle, what);
            }
            sent += u32::from(is_throttled);
        }
        report.counts.throttles += u64::from(requeued);
    }
}
