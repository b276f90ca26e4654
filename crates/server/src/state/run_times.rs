//! Estimates how many further jobs one worker gets through in 50 ms, from the durations that it reports (S253).

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use fermata_api::bounds::SERVER_EVENTS_MAX;
use tokio::time::Instant;

/// How much work a worker holds. A job that takes longer is not short.
const AHEAD: Duration = Duration::from_millis(50);
/// Twice the results in one report, so that half can run while the other half is being replaced.
const HELD_JOBS_MAX: f64 = 512.0;
/// One quick job, such as one that found nothing to do, says little about the next.
const SHORT_RUNS_MIN: u32 = 8;
/// The weight of the newest duration in an event's mean.
const SMOOTHING: f64 = 0.125;

#[derive(Default)]
pub(crate) struct RunTimes {
    /// The mean duration of each event's recent jobs.
    means: BTreeMap<Arc<str>, Duration>,
    /// The short jobs since the last wrong estimate.
    short_runs: u32,
    /// About as many as have ended within the last [`AHEAD`]. Long jobs may fill most of the places.
    recent: f64,
    reported_at: Option<Instant>,
}

impl RunTimes {
    /// Records the successes of one report. Returns whether the worker should run ahead.
    pub(crate) fn record(&mut self, runs: &[(Arc<str>, Duration)], now: Instant) -> bool {
        let elapsed = now - self.reported_at.replace(now).unwrap_or(now);
        self.recent *= (-elapsed.div_duration_f64(AHEAD)).exp();
        let mut has_short_run = false;
        for (event, duration) in runs {
            let before = self.update_mean(event, *duration);
            if *duration <= AHEAD {
                (self.short_runs, has_short_run) = (self.short_runs.saturating_add(1), true);
                self.recent += 1.0;
            } else if before.is_some_and(|mean| mean <= AHEAD) {
                self.start_over();
            }
        }
        has_short_run && self.short_runs >= SHORT_RUNS_MIN
    }

    /// Call this when the worker has held more than it could begin.
    pub(crate) fn start_over(&mut self) {
        (self.short_runs, self.recent) = (0, 0.0);
    }

    /// The short events in order, each with the number of held jobs below which the worker may get one of them.
    pub(crate) fn limits(&self, places: u32) -> impl Iterator<Item = (&Arc<str>, u32)> {
        let short = self.means.iter().filter(|(_, mean)| **mean <= AHEAD);
        short.map(move |(event, mean)| {
            let fitting = f64::from(places) * AHEAD.div_duration_f64(*mean);
            (event, fitting.min(self.recent).min(HELD_JOBS_MAX) as u32)
        })
    }

    /// Returns the previous mean.
    fn update_mean(&mut self, event: &Arc<str>, duration: Duration) -> Option<Duration> {
        if let Some(mean) = self.means.get_mut(event) {
            let before = *mean;
            *mean = before.mul_f64(1.0 - SMOOTHING) + duration.mul_f64(SMOOTHING);
            return Some(before);
        }
        if self.means.len() >= SERVER_EVENTS_MAX {
            self.means.clear();
        }
        self.means.insert(Arc::clone(event), duration)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn runs(event: &str, count: usize, ms: u64) -> Vec<(Arc<str>, Duration)> {
        vec![(event.into(), Duration::from_millis(ms)); count]
    }

    fn limits(times: &RunTimes, places: u32) -> Vec<(&str, u32)> {
        Vec::from_iter(times.limits(places).map(|(event, jobs)| (&**event, jobs)))
    }

    #[test]
    fn worker_holds_50_ms_of_each_short_event() {
        let (mut times, now) = (RunTimes::default(), Instant::now());
        let all = [
            runs("empty", 600, 0),
            runs("ten", 9, 10),
            runs("long", 9, 51),
        ];
        assert!(times.record(&all.concat(), now));
        assert_eq!(limits(&times, 10), [("empty", 512), ("ten", 50)]);
        assert_eq!(limits(&times, 1), [("empty", 512), ("ten", 5)]);
    }

    #[test]
    fn worker_holds_no_more_than_it_has_just_finished() {
        let (mut times, now) = (RunTimes::default(), Instant::now());
        times.record(&runs("e", 100, 0), now);
        assert!(times.record(&runs("e", 3, 0), now + Duration::from_secs(1)));
        assert_eq!(limits(&times, 10), [("e", 3)]);
    }

    #[test]
    fn running_ahead_needs_eight_short_jobs_since_the_last_surprise() {
        let (mut times, now) = (RunTimes::default(), Instant::now());
        assert!(!times.record(&runs("e", 7, 1), now));
        assert!(times.record(&runs("e", 1, 1), now));
        assert!(!times.record(&runs("long", 2, 900), now));
        assert!(times.record(&runs("e", 1, 1), now));
        assert!(!times.record(&[runs("e", 1, 900), runs("e", 7, 1)].concat(), now));
    }

    #[test]
    fn number_of_events_is_limited() {
        let (mut times, now) = (RunTimes::default(), Instant::now());
        for event in 0..=SERVER_EVENTS_MAX {
            times.record(&runs(&event.to_string(), 1, 1), now);
        }
        assert_eq!(times.means.len(), 1);
    }
}
