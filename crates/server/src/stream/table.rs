//! The `pools` topic: a copy of all rows, which is searched and sorted outside the state lock.

use std::cmp::{Ordering, Reverse};
use std::collections::HashMap;
use std::num::NonZeroU64;
use std::sync::OnceLock;

use fermata_api::condition::Severity;
use fermata_ids::{CAPACITY, EVENT, JOB, NODE, RATE};
use fermata_replica::Replica;
use serde::{Deserialize, Serialize};
use tokio::task::yield_now;

use super::row::Row;
use crate::convert::visibility::Visibility;
use crate::convert::window_labels::further_windows;

pub(super) const ROWS_MAX: usize = 50_000;
const ROWS_PER_STEP: usize = 250;
/// Per-job pools can be as numerous as jobs, so they are the first to be left out.
const SCAN_ORDER: [&str; 5] = [EVENT, CAPACITY, RATE, NODE, JOB];

#[derive(Clone, PartialEq, Eq)]
pub(super) struct Selection {
    /// In lower case.
    pub(super) search: String,
    pub(super) sort: Sort,
    pub(super) order: Order,
    pub(super) offset: usize,
    pub(super) limit: usize,
}

#[derive(Clone, Copy, Default, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum Sort {
    #[default]
    Id,
    Status,
    Event,
    Usage,
    Window,
    Expires,
    Running,
    Queued,
}

#[derive(Clone, Copy, Default, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum Order {
    #[default]
    Asc,
    Desc,
}

#[derive(Serialize)]
pub(super) struct PoolsEvent<'a> {
    total: usize,
    matched: usize,
    truncated: bool,
    in_trouble: usize,
    critical: usize,
    #[serde(skip_serializing_if = "Option::is_none")]
    recent_failures: Option<NonZeroU64>,
    starts_after_reset: u64,
    rows: Vec<&'a Row>,
}

#[derive(Default)]
pub(super) struct Table {
    /// In id order.
    rows: Vec<Row>,
    /// The id and events of each row in lower case, built by the first search.
    search_texts: OnceLock<Vec<String>>,
    is_truncated: bool,
    /// Includes the failures of `job:` pools, which leave no row.
    recent_failures: u64,
    /// The queued jobs that may start if all windows are reset.
    starts_after_reset: u64,
}

/// The sum of the queues that one bucket blocks.
#[derive(Default)]
struct Blocked {
    queued: u64,
    allowance: u64,
    startable: u64,
    /// Like `startable`, if the pools' own windows are reset too.
    startable_after_reset_all: u64,
}

impl Table {
    /// Looks up the rows of a key with `read: "own"`, so that no count includes other rows.
    pub(super) async fn read_visible(replica: &Replica, visibility: &Visibility) -> Self {
        let Some(ids) = replica.read(|state| visibility.scopes(state)) else {
            return Self::read(replica).await;
        };
        let mut table = Self::default();
        for step in Vec::from_iter(ids).chunks(ROWS_PER_STEP) {
            let at = replica.now();
            replica.read(|state| {
                let calendar = |at| replica.boundaries_after(at);
                let rows = step
                    .iter()
                    .filter_map(|id| Row::named(state, id, visibility, at, &calendar));
                table.rows.extend(rows);
            });
            yield_now().await;
        }
        let failures = table.rows.iter().filter_map(|row| row.recent_failures);
        table.recent_failures = failures.map(NonZeroU64::get).sum();
        table.sum_blocked_queues();
        table
    }

    async fn read(replica: &Replica) -> Self {
        let mut table = Self::default();
        let mut budget = ROWS_MAX;
        let mut cursor = Some(String::new());
        while let Some(after) = cursor {
            cursor = table.read_failed(replica, &after, &mut budget);
            yield_now().await;
        }
        for prefix in SCAN_ORDER {
            let mut cursor = Some(prefix.to_owned());
            while let Some(after) = cursor {
                cursor = table.read_step(replica, prefix, &after, &mut budget);
                yield_now().await;
            }
        }
        table.rows.sort_by(|a, b| a.id.cmp(&b.id));
        // A pool with only failures may have got a job between two steps.
        table.rows.dedup_by(|a, b| a.id == b.id);
        table.sum_blocked_queues();
        table
    }

    /// Adds some pools of which only recent failures are left, and returns a cursor if there may be more.
    fn read_failed(
        &mut self,
        replica: &Replica,
        after: &str,
        budget: &mut usize,
    ) -> Option<String> {
        let (at, calendar) = (replica.now(), |at| replica.boundaries_after(at));
        replica.read(|state| {
            self.recent_failures = state.recent_failures_total(at);
            let mut failed = state.pools_with_recent_failures(after, at);
            let mut last = "";
            for _ in 0..ROWS_PER_STEP {
                last = failed.next()?.0;
                if state.pool(last, at).is_none() {
                    // Half of the rows are left for pools that have jobs.
                    *budget = budget.checked_sub(1).filter(|it| *it >= ROWS_MAX / 2)?;
                    self.rows
                        .extend(Row::named(state, last, &Visibility::ALL, at, &calendar));
                }
            }
            Some(last.to_owned())
        })
    }

    /// Copies some rows, and returns a cursor if more may have the prefix.
    fn read_step(
        &mut self,
        replica: &Replica,
        prefix: &str,
        after: &str,
        budget: &mut usize,
    ) -> Option<String> {
        let (at, calendar) = (replica.now(), |at| replica.boundaries_after(at));
        self.rows.reserve(ROWS_PER_STEP);
        replica.read(|state| {
            let mut views = state.scope_views(after, at);
            let mut last = "";
            for _ in 0..ROWS_PER_STEP {
                let view = views.next().filter(|it| it.pool.name.starts_with(prefix))?;
                self.is_truncated = *budget == 0;
                *budget = budget.checked_sub(1)?;
                last = view.pool.name;
                let row = Row::new(state, view, &Visibility::ALL, at);
                self.rows
                    .extend(row.map(|it| it.with_flow(state, at, &calendar)));
                // Scanning `quota:` instead would visit the windows of every tenant.
                for id in further_windows(state, last) {
                    *budget = budget.saturating_sub(1);
                    self.rows
                        .extend(Row::named(state, &id, &Visibility::ALL, at, &calendar));
                }
            }
            Some(last.to_owned())
        })
    }

    /// A bucket has no queue of its own, so its row sums the pools that wait for it.
    fn sum_blocked_queues(&mut self) {
        let mut buckets: HashMap<usize, Blocked> = HashMap::new();
        for row in &self.rows {
            self.starts_after_reset += row.starts_after_reset_all;
            if let Some(bucket) = row.blocking_bucket().and_then(|id| self.position(id)) {
                let startable = |own: Option<u64>| row.startable(own.unwrap_or(u64::MAX));
                let blocked = buckets.entry(bucket).or_default();
                blocked.queued += row.queued;
                blocked.allowance = blocked.allowance.max(row.allowance_after_reset);
                blocked.startable += startable(row.allowance());
                blocked.startable_after_reset_all += startable(row.full_allowance());
            }
        }
        for (bucket, blocked) in buckets {
            let row = &mut self.rows[bucket];
            row.queued = blocked.queued;
            if row.backoff_until.is_some() || row.quota.is_some() {
                continue;
            }
            row.starts_after_reset = blocked.startable.min(blocked.allowance);
            self.starts_after_reset += blocked.startable_after_reset_all.min(blocked.allowance);
        }
    }

    fn position(&self, id: &str) -> Option<usize> {
        self.rows
            .binary_search_by(|row| row.id.as_str().cmp(id))
            .ok()
    }

    pub(super) fn get(&self, id: &str) -> Option<&Row> {
        self.rows.get(self.position(id)?)
    }

    /// The first pools that wait for a bucket.
    pub(super) fn blocked_by(&self, bucket: &str, limit: usize) -> Vec<&str> {
        let rows = self.rows.iter();
        let blocked = rows.filter(|row| row.blocking_bucket() == Some(bucket));
        blocked.map(|row| row.id.as_str()).take(limit).collect()
    }

    pub(super) fn select(&self, selection: &Selection) -> PoolsEvent<'_> {
        let mut found = self.search(&selection.search);
        let matched = found.len();
        // Ties keep the id order, so that rows do not jump between events.
        let compare = |a: &usize, b: &usize| {
            selection
                .compare(&self.rows[*a], &self.rows[*b])
                .then(a.cmp(b))
        };
        let end = selection.offset + selection.limit;
        if end < matched {
            found.select_nth_unstable_by(end, compare);
            found.truncate(end);
        }
        found.sort_unstable_by(compare);
        let page = found.into_iter().skip(selection.offset);
        PoolsEvent {
            total: self.rows.len(),
            matched,
            truncated: self.is_truncated,
            in_trouble: self
                .rows
                .iter()
                .filter(|row| row.status.is_trouble())
                .count(),
            critical: self
                .rows
                .iter()
                .filter(|row| row.condition.severity == Severity::Critical)
                .count(),
            recent_failures: NonZeroU64::new(self.recent_failures),
            starts_after_reset: self.starts_after_reset,
            rows: page.map(|position| &self.rows[position]).collect(),
        }
    }

    /// Returns the positions of the matching rows.
    fn search(&self, search: &str) -> Vec<usize> {
        let all = 0..self.rows.len();
        if search.is_empty() {
            return all.collect();
        }
        let texts = self.search_texts.get_or_init(|| {
            let text = |row: &Row| {
                let names = [&row.id].into_iter().chain(&row.event).chain(&row.events);
                Vec::from_iter(names.map(String::as_str)).join("\n")
            };
            self.rows
                .iter()
                .map(|row| text(row).to_lowercase())
                .collect()
        });
        all.filter(|it| texts[*it].contains(search)).collect()
    }
}

impl Selection {
    fn compare(&self, a: &Row, b: &Row) -> Ordering {
        let (order, rows) = (self.order, [a, b]);
        match self.sort {
            Sort::Id => order.compare(rows.map(|row| Some(&row.id))),
            Sort::Status => order.compare(
                rows.map(|row| Some((row.condition.severity, row.status, Reverse(row.queued)))),
            ),
            Sort::Event => order.compare(rows.map(|row| row.event.as_ref())),
            Sort::Usage => order.compare(rows.map(usage_ppm)),
            Sort::Window => order.compare(rows.map(window_s)),
            Sort::Expires => order.compare(rows.map(|row| row.window?.expires_at)),
            Sort::Running => order.compare(rows.map(|row| Some(row.running))),
            Sort::Queued => order.compare(rows.map(|row| Some(row.queued))),
        }
    }
}

impl Order {
    /// Missing values come last in both directions.
    fn compare<T: Ord>(self, [a, b]: [Option<T>; 2]) -> Ordering {
        a.is_none().cmp(&b.is_none()).then_with(|| match self {
            Self::Asc => a.cmp(&b),
            Self::Desc => b.cmp(&a),
        })
    }
}

/// A window that allows no starts counts as full.
fn usage_ppm(row: &Row) -> Option<u64> {
    const FULL: u64 = 1_000_000;
    let window = row.window?;
    let usage = window.used.saturating_mul(FULL).checked_div(window.max);
    Some(usage.unwrap_or(FULL))
}

fn window_s(row: &Row) -> Option<u64> {
    let open = row.window.map(|window| u64::from(window.window_s));
    open.or(row.limits.rate.map(|rate| rate.window_s))
}
