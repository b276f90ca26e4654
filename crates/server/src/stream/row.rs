//! One pool or bucket as the stream shows it. Times are absolute, so an idle row does not change.

use std::num::NonZeroU64;

use fermata_api::condition::Condition;
use fermata_api::flow::{Flow, PoolStatus};
use fermata_api::limits::Style;
use fermata_api::named_quotas::Period;
use fermata_api::pauses::PauseView;
use fermata_api::pools::{self, Gate, LimitsInForce, Override};
use fermata_api::time::Timestamp;
use fermata_pool::ClusterState;
use fermata_pool::id::ScopeId;
use fermata_pool::query::ScopeView;
use fermata_pool::time::{Boundaries, Calendar, Instant};
use serde::Serialize;

use crate::convert::visibility::Visibility;
use crate::convert::{self, status, to_api};

#[derive(Clone, Serialize)]
pub(super) struct Row {
    pub(super) id: String,
    pub(super) event: Option<String>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(super) events: Vec<String>,
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    more_events: bool,
    pub(super) status: PoolStatus,
    #[serde(skip_serializing_if = "Option::is_none")]
    status_detail: Option<String>,
    pub(super) condition: Condition,
    #[serde(skip_serializing_if = "Option::is_none")]
    flow: Option<Flow>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) recent_failures: Option<NonZeroU64>,
    pub(super) running: u64,
    /// For a bucket, the jobs in the queues that it blocks.
    pub(super) queued: u64,
    delayed: u64,
    pub(super) limits: LimitsInForce,
    pub(super) window: Option<Window>,
    waits_for: Option<Gate>,
    r#override: Option<Override>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) backoff_until: Option<Timestamp>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) backoff_key: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    tenants: Option<NonZeroU64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pause: Option<PauseView>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) quota: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    unit: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    period: Option<Period>,
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    waits_for_tenant_slot: bool,
    mismatches: Vec<String>,
    /// Assumes that workers have room, and that queued jobs are like the head. Outside quotas, each costs 1.
    pub(super) starts_after_reset: u64,
    /// This row's part of the jobs that would start if all windows were reset. A quota's number
    /// includes its descendants.
    #[serde(skip)]
    pub(super) starts_after_reset_all: u64,
    /// The starts allowed by a new window of the rate that blocks the head.
    #[serde(skip)]
    pub(super) allowance_after_reset: u64,
}

#[derive(Clone, Copy, Serialize)]
pub(super) struct Window {
    pub(super) used: u64,
    pub(super) max: u64,
    pub(super) window_s: u32,
    style: Style,
    pub(super) expires_at: Option<Timestamp>,
}

impl Row {
    /// The full row of a pool or bucket, even if only its recent failures are left.
    pub(super) fn named(
        state: &ClusterState,
        id: &str,
        visibility: &Visibility,
        at: Instant,
        calendar: Calendar<'_>,
    ) -> Option<Self> {
        match state.scope_view(id, at) {
            Some(view) => {
                Some(Self::new(state, view, visibility, at)?.with_flow(state, at, calendar))
            }
            None => Some(Self::of_pool(state, status::failed_pool(state, id, at)?)),
        }
    }

    pub(super) fn with_flow(
        mut self,
        state: &ClusterState,
        at: Instant,
        calendar: Calendar<'_>,
    ) -> Self {
        self.flow = status::flow(state, &self.id, at, calendar);
        self
    }

    /// Returns `None` if there is no open window, unfinished job, recent failure, override, backoff or pause.
    pub(super) fn new(
        state: &ClusterState,
        mut view: ScopeView<'_>,
        visibility: &Visibility,
        at: Instant,
    ) -> Option<Self> {
        let name = view.pool.name;
        // Without a window, the conversion makes no forecast and never uses the calendar.
        let window = view.pool.window.take();
        let pool = convert::pools::pool(state, &view.pool, visibility, at, &Boundaries::utc);
        let is_stopped = pool.backoff_until.is_some() || pool.pause.is_some();
        let jobs = pool.running + pool.waiting + pool.delayed + pool.recent_failures;
        if jobs == 0 && window.is_none() && pool.r#override.is_none() && !is_stopped {
            return None;
        }
        let differences = view.differences.iter();
        let mut mismatches: Vec<_> = differences
            .map(|it| {
                format!(
                    "jobs disagree on {}: {} and {}",
                    it.what, it.ours, it.theirs
                )
            })
            .collect();
        if window.as_ref().is_some_and(|it| it.settings_differ) {
            mismatches.push("some jobs have a different rate than the open window".to_owned());
        }
        let usage = state.window_usage(name, at);
        let mut row = Self::of_pool(state, pool);
        row.event = view.event.map(str::to_owned);
        row.event.take_if(|id| !visibility.sees_event(state, id));
        row.backoff_key
            .take_if(|id| !visibility.sees_key(state, id));
        row.window = window.zip(usage).map(|(window, usage)| Window {
            used: convert::pools::used(&usage),
            max: usage.max,
            window_s: window.settings.window_s,
            style: to_api::style(window.settings.style),
            expires_at: window.expires_at.map(to_api::time),
        });
        row.mismatches = mismatches;
        // A reset wakes only the heads that wait for that window (S32), and ends no backoff (S66).
        if row.quota.is_some() {
            let starts = |resets_all| state.starts_after_reset(name, resets_all, at).unwrap_or(0);
            row.starts_after_reset = starts(false);
            if state
                .quota_of_pool(name)
                .is_some_and(|it| it.options.parents.is_empty())
            {
                row.starts_after_reset_all = starts(true);
            }
        } else if row.waits_for == Some(Gate::Window) {
            row.starts_after_reset = row.startable(row.allowance_after_reset);
            row.starts_after_reset_all = row.starts_after_reset;
        }
        Some(row)
    }

    fn of_pool(state: &ClusterState, pool: pools::Pool) -> Self {
        let backoff_key = pool.backoff_until.and_then(|_| state.backoff_key(&pool.id));
        Self {
            event: ScopeId::parse(&pool.id)
                .and_then(ScopeId::event)
                .map(str::to_owned),
            events: pool.events,
            more_events: pool.more_events,
            status: pool.status.unwrap_or(PoolStatus::Ok),
            status_detail: pool.status_detail,
            condition: pool.condition.unwrap_or_default(),
            flow: None,
            recent_failures: NonZeroU64::new(pool.recent_failures),
            running: pool.running,
            queued: pool.waiting,
            delayed: pool.delayed,
            limits: pool.limits,
            window: None,
            waits_for: pool.waits_for,
            r#override: pool.r#override,
            backoff_until: pool.backoff_until,
            backoff_key: backoff_key.map(str::to_owned),
            tenants: NonZeroU64::new(pool.tenants),
            pause: pool.pause,
            quota: pool.quota,
            unit: pool.unit,
            period: pool.period,
            waits_for_tenant_slot: pool.waits_for_tenant_slot,
            mismatches: Vec::new(),
            starts_after_reset: 0,
            starts_after_reset_all: 0,
            allowance_after_reset: state.allowance_after_reset(&pool.id).unwrap_or(0),
            id: pool.id,
        }
    }

    /// The bucket that the head waits for.
    pub(super) fn blocking_bucket(&self) -> Option<&str> {
        match &self.waits_for {
            Some(Gate::Rate { id }) => Some(id),
            _ => None,
        }
    }

    /// How many queued jobs fit the free slots and a rate with `allowance` starts left.
    pub(super) fn startable(&self, allowance: u64) -> u64 {
        let amount = self.limits.amount.unwrap_or(u64::MAX);
        let free_slots = amount.saturating_sub(self.running);
        if self.backoff_until.is_some() || self.pause.is_some() {
            return 0;
        }
        self.queued.min(free_slots).min(allowance)
    }

    /// The starts that a new window of the row's own rate allows.
    pub(super) fn full_allowance(&self) -> Option<u64> {
        self.limits.rate.map(|it| it.burst.unwrap_or(it.count))
    }

    /// The starts that the row's own rate allows now.
    pub(super) fn allowance(&self) -> Option<u64> {
        let left = self.window.map(|it| it.max.saturating_sub(it.used));
        left.or_else(|| self.full_allowance())
    }
}
