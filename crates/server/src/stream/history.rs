//! Recent starts and window usage per second, for charts. Kept only in this node's memory.
//!
//! Pools that start jobs are recorded while there is room, so a chart usually has data when it is
//! opened. A pool that a stream watches displaces the one that was watched least recently.

use std::collections::{BTreeMap, HashMap};

use fermata_pool::id::{ScopeId, is_bucket_name};
use fermata_pool::time::Instant;
use fermata_replica::Replica;
use serde::Serialize;
use tokio::task::yield_now;

use super::STREAMS_MAX;
use super::row::Row;
use super::starts::Pending;
use crate::convert::visibility::Visibility;

pub(super) const HISTORY_S: i64 = 300;
const SERIES_MAX: usize = 2 * STREAMS_MAX;
const STARTS_PER_STEP: usize = 500;

#[derive(Default)]
pub(super) struct History(HashMap<Box<str>, Series>);

#[derive(Default)]
struct Series {
    /// By Unix second.
    points: BTreeMap<i64, Point>,
    watched_at_s: i64,
    started_at_s: i64,
}

#[derive(Clone, Copy, Default)]
struct Point {
    starts: u32,
    used: Option<u64>,
    max: Option<u64>,
    running: Option<u64>,
    queued: Option<u64>,
}

/// Consecutive seconds, oldest first.
#[derive(Default, Serialize)]
pub(super) struct Columns {
    at_s: Vec<i64>,
    starts: Vec<u32>,
    used: Vec<Option<u64>>,
    max: Vec<Option<u64>>,
    running: Vec<Option<u64>>,
    queued: Vec<Option<u64>>,
}

fn second(at: Instant) -> i64 {
    at.us().div_euclid(1_000_000)
}

impl History {
    /// Counts new starts, and samples every recorded pool.
    pub(super) async fn update(&mut self, replica: &Replica, pending: Pending) {
        if pending.has_gap {
            // A shorter chart is better than one with wrong counts.
            for series in self.0.values_mut() {
                series.points.clear();
            }
        }
        for step in pending.starts.chunks(STARTS_PER_STEP) {
            replica.read(|state| {
                for (at, job) in step {
                    state.visit_scopes_of(job, |id| self.count_start(id, second(*at)));
                }
            });
            yield_now().await;
        }
        let at = replica.now();
        // Cluster time may have been set back.
        let recent = second(at) - HISTORY_S + 1..second(at) + HISTORY_S;
        self.0
            .retain(|_, it| recent.contains(&it.watched_at_s.max(it.started_at_s)));
        replica.read(|state| {
            for (id, series) in &mut self.0 {
                let view = state.scope_view(id, at);
                let row = view.and_then(|view| Row::new(state, view, &Visibility::ALL, at));
                let point = series.point(second(at));
                point.sample_window(row.as_ref());
                // A bucket's jobs are known only from the whole table.
                if !is_bucket_name(id) {
                    point.sample_jobs(row.as_ref());
                }
            }
        });
    }

    fn count_start(&mut self, id: &str, at_s: i64) {
        // Single-job pools and the windows of tenants would crowd out the others.
        let is_numerous = || match ScopeId::parse(id) {
            Some(ScopeId::Job(_)) => true,
            other => other
                .and_then(|scope| scope.quota_window()?.tenant)
                .is_some(),
        };
        if self.0.len() < SERIES_MAX && !self.0.contains_key(id) && !is_numerous() {
            self.0.insert(id.into(), Series::default());
        }
        if let Some(series) = self.0.get_mut(id) {
            series.started_at_s = at_s;
            let point = series.point(at_s);
            point.starts = point.starts.saturating_add(1);
        }
    }

    /// Returns a pool's history up to its current row, and keeps recording it.
    pub(super) fn watch(&mut self, id: &str, row: Option<&Row>, at: Instant) -> Columns {
        if self.0.len() >= SERIES_MAX && !self.0.contains_key(id) {
            let coldest = self
                .0
                .iter()
                .min_by_key(|(_, it)| (it.watched_at_s, it.started_at_s));
            if let Some(id) = coldest.map(|(id, _)| id.clone()) {
                self.0.remove(&id);
            }
        }
        let now_s = second(at);
        let series = self.0.entry(id.into()).or_default();
        series.watched_at_s = now_s;
        let point = series.point(now_s);
        point.sample_window(row);
        point.sample_jobs(row);
        series.columns(now_s)
    }
}

impl Series {
    fn point(&mut self, at_s: i64) -> &mut Point {
        if self.points.len() > HISTORY_S as usize {
            self.points.pop_first();
        }
        self.points.entry(at_s).or_default()
    }

    fn columns(&self, now_s: i64) -> Columns {
        let first_s = self.points.keys().next().copied().unwrap_or(now_s);
        let mut columns = Columns::default();
        for at_s in first_s.max(now_s - HISTORY_S + 1)..=now_s {
            let point = self.points.get(&at_s).copied().unwrap_or_default();
            columns.at_s.push(at_s);
            columns.starts.push(point.starts);
            columns.used.push(point.used);
            columns.max.push(point.max);
            columns.running.push(point.running);
            columns.queued.push(point.queued);
        }
        columns
    }
}

impl Point {
    fn sample_window(&mut self, row: Option<&Row>) {
        let window = row.and_then(|row| row.window);
        let max = window.map(|window| window.max);
        self.max = max.or_else(|| row?.full_allowance());
        self.used = self.max.map(|_| window.map_or(0, |window| window.used));
    }

    fn sample_jobs(&mut self, row: Option<&Row>) {
        self.running = Some(row.map_or(0, |row| row.running));
        self.queued = Some(row.map_or(0, |row| row.queued));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn starts_are_counted_per_second_and_old_points_are_dropped() {
        let mut history = History::default();
        for at_s in (0..1_000).chain([1_001, 1_001]) {
            history.count_start("cap:a", at_s);
        }
        let columns = history.watch("cap:a", None, Instant::from_ms(1_002_500));
        assert_eq!(columns.at_s, (703..=1_002).collect::<Vec<i64>>());
        assert_eq!(columns.starts[296..], [1, 0, 2, 0]);
        assert_eq!(history.0["cap:a"].points.len(), 301);
    }

    #[test]
    fn a_watched_pool_displaces_only_unwatched_ones() {
        let mut history = History::default();
        for pool in 0..1_000 {
            history.count_start(&format!("cap:{pool}"), 2);
        }
        for pool in 0..STREAMS_MAX {
            history.watch(&format!("event:{pool}"), None, Instant::from_ms(1_000));
        }
        let watched = history.0.keys().filter(|id| id.starts_with("event:"));
        assert_eq!(watched.count(), STREAMS_MAX);
        assert_eq!(history.0.len(), SERIES_MAX);
    }
}
