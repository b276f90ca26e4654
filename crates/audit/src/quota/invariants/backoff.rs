//! Nothing starts and nothing is taken during a backoff.
//!
//! > S66: A backoff blocks the rate gate of a pool or bucket until it ends. Only clearing it shortens
//! > it. S67: After a throttle the named window backs off; by default all the job's windows do, or
//! > else its pool.
//!
//! A backoff began somewhere in `earliest..=latest`, so it is certainly in effect only from
//! `latest` until `earliest + length`.

use crate::quota::attempts::{Attempt, Attempts};
use crate::quota::history::{Disposition, History, Job, Span, Throttle, seconds_to_us};
use crate::quota::report::{Invariant, Report};

struct Block<'a> {
    window: &'a str,
    when: Span,
    for_s: u32,
    /// The throttled attempt. Its job's later attempts follow the backoff, even in the same entry.
    cause: Option<&'a Attempt<'a>>,
}

pub(super) fn check(history: &History, attempts: &Attempts<'_>, report: &mut Report) {
    report.counts.backoffs = history.backoffs.len() as u64;
    for block in blocks(history, attempts) {
        let Block { window, for_s, .. } = block;
        let mut violate = |admission: String| {
            let since_us = block.when.latest_us;
            let what =
                format!("{window}: {admission} ignored a {for_s} s backoff of {since_us} µs");
            report.violate(Invariant::Backoff, what);
        };
        for attempt in &attempts.observed {
            let (job, start) = (attempt.job, attempt.start);
            let is_caused =
                |it: &Attempt<'_>| it.start.job == start.job && it.start.attempt < start.attempt;
            let follows = block.when.latest_us < start.at_us || block.cause.is_some_and(is_caused);
            let uses = job.pool == window || job.costs.contains_key(window);
            if uses && follows && block.lasts_until(history, start.at_us) {
                violate(attempt.to_string());
            }
        }
        for take in history.takes.iter().filter(|take| take.window == window) {
            let follows = block.when.latest_us < take.when.earliest_us;
            if follows && block.lasts_until(history, take.when.latest_us) {
                violate(format!("a take by {} µs", take.when.latest_us));
            }
        }
    }
}

impl Block<'_> {
    fn lasts_until(&self, history: &History, at_us: i64) -> bool {
        let from_us = self.when.earliest_us;
        let mut clears = history.clears.iter().filter(|it| it.window == self.window);
        at_us < from_us.saturating_add(seconds_to_us(self.for_s))
            && !clears.any(|clear| clear.when.overlaps(Span::new(from_us, at_us)))
    }
}

fn blocks<'a>(history: &'a History, attempts: &'a Attempts<'a>) -> Vec<Block<'a>> {
    let requested = history.backoffs.iter().map(|backoff| Block {
        window: &backoff.window,
        when: backoff.when,
        for_s: backoff.for_s,
        cause: None,
    });
    let mut blocks: Vec<_> = requested.collect();
    for attempt in &attempts.observed {
        if let Some(completion) = attempt.completion
            && let Some(throttle) = &completion.throttle
            && completion.disposition == Some(Disposition::Requeued)
        {
            let windows = throttled_windows(attempt.job, throttle);
            blocks.extend(windows.into_iter().map(|window| Block {
                window,
                when: completion.when,
                for_s: throttle.retry_after_s,
                cause: Some(attempt),
            }));
        }
    }
    blocks
}

fn throttled_windows<'a>(job: &'a Job, throttle: &'a Throttle) -> Vec<&'a str> {
    match &throttle.window {
        Some(window) if *window == job.pool || job.costs.contains_key(window) => vec![window],
        _ if job.costs.is_empty() => vec![&job.pool],
        _ => job.costs.keys().map(String::as_str).collect(),
    }
}
