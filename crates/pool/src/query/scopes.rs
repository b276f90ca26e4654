//! One view of both pools and buckets, for monitoring. No view reads more than a queue's head.

use alloc::collections::BTreeSet;
use alloc::vec::Vec;

use crate::engine::ClusterState;
use crate::model::id::ScopeId;
use crate::model::job::{Difference, ScopeNumber, SpecNumber};
use crate::model::limits::Style;
use crate::model::rate::saturate;
use crate::model::scope::Gate;
use crate::model::time::Instant;
use crate::query::QueryView;
use crate::query::jobs::JobView;
use crate::query::pools::{PoolView, WindowView};

/// The job specs of a pool that are read to find its events.
const SPECS_MAX: usize = 256;

/// A pool or bucket.
#[derive(Clone, Debug)]
pub struct ScopeView<'a> {
    /// Counts and limits. A bucket has only a window and an override.
    pub pool: PoolView<'a>,
    /// The event that names the pool, or else that of its head or newest job spec.
    pub event: Option<&'a str>,
    /// The limits on which the pool's jobs disagree (S35).
    pub differences: Vec<Difference>,
    /// If the head waits for a rate: the starts that a new window of that rate allows.
    pub allowance_after_reset: Option<u32>,
}

impl<'a> ScopeView<'a> {
    fn of_bucket(name: &'a str, window: Option<WindowView<'a>>) -> Self {
        let pool = PoolView {
            name,
            running: 0,
            waiting: 0,
            delayed: 0,
            head: None,
            amount: None,
            queue: None,
            rate: None,
            sizes: None,
            window,
        };
        Self {
            pool,
            event: None,
            differences: Vec::new(),
            allowance_after_reset: None,
        }
    }

    /// The starts counted by the open window, or the tokens missing from a token bucket.
    #[must_use]
    pub fn used(&self) -> Option<u32> {
        let window = self.pool.window.as_ref()?;
        Some(match window.settings.style {
            Style::Fixed | Style::Sliding => window.count,
            Style::TokenBucket => window.max.saturating_sub(window.count),
        })
    }
}

impl ClusterState {
    /// Looks up a pool or bucket.
    #[must_use]
    pub fn scope_view(&self, name: &str, at: Instant) -> Option<ScopeView<'_>> {
        if let Some(number) = self.windows.number(name) {
            return self.query_view().view_of_scope(number, at);
        }
        let window = self.window(name, at)?;
        Some(ScopeView::of_bucket(window.name, Some(window)))
    }

    /// Lists pools and buckets after the cursor, in name order. Idle ones that await removal are
    /// included, so each item takes bounded time.
    pub fn scope_views(&self, after: &str, at: Instant) -> impl Iterator<Item = ScopeView<'_>> {
        self.window_ids(after).map(move |id| {
            self.scope_view(&id, at)
                .unwrap_or_else(|| ScopeView::of_bucket(self.windows.intern_window_id(&id), None))
        })
    }

    /// Up to `events_max` events of a pool's unfinished jobs by name, and whether there may be more.
    #[must_use]
    pub fn events_in(&self, pool: &str, events_max: usize) -> (Vec<&str>, bool) {
        let pool = self.windows.number(pool).unwrap_or_default();
        let groups = self.jobs.members().groups((pool, SpecNumber(0)));
        let mut groups = groups.take_while(|((of, _), _)| *of == pool);
        let specs = groups.by_ref().take(SPECS_MAX);
        let specs = specs.filter_map(|((_, spec), _)| self.jobs.interner().get(spec));
        let events: BTreeSet<&str> = specs.filter_map(|it| it.spec.event.as_deref()).collect();
        let has_more = events.len() > events_max || groups.next().is_some();
        (events.into_iter().take(events_max).collect(), has_more)
    }

    /// The starting and active jobs of a pool, in submission order.
    pub fn running_jobs(&self, name: &str) -> impl Iterator<Item = JobView<'_>> {
        let number = self.windows.number(name);
        let running = number
            .into_iter()
            .flat_map(|pool| self.jobs.states().running_in(pool));
        running.filter_map(|job| self.query_view().job_view(job))
    }

    /// Visits the names of the pool and the buckets that a job's starts count against.
    pub fn visit_scopes_of(&self, id: &str, mut visit: impl FnMut(&str)) {
        let number = self.jobs.number_of_job(id);
        let Some((number, job)) = number.and_then(|it| Some((it, self.jobs.get(it)?))) else {
            return;
        };
        let spec = self.jobs.interned(job);
        let pool = self.jobs.pool_name(number, job, &spec);
        visit(&pool);
        let quota = self
            .definitions
            .quota_of_pool(&pool)
            .and_then(|it| self.definitions.quota_named(&it.name).ok());
        for (_, window) in quota.iter().flat_map(|(_, it)| it.windows.iter().skip(1)) {
            visit(window);
        }
        for bucket in &spec.rules.buckets {
            visit(&bucket.name);
        }
    }

    /// [`ScopeView::allowance_after_reset`] in 64 bits.
    #[must_use]
    pub fn allowance_after_reset(&self, pool: &str) -> Option<u64> {
        self.query_view()
            .new_window_allowance(self.windows.number(pool)?)
    }
}

impl<'a> QueryView<'a> {
    fn view_of_scope(self, number: ScopeNumber, at: Instant) -> Option<ScopeView<'a>> {
        let scope = self.gates.windows.scope(number)?;
        let pool = self.pool_view(number, at).unwrap_or_else(|| PoolView {
            sizes: scope.sizes.as_ref(),
            ..ScopeView::of_bucket(&scope.name, self.window_view(number, at)).pool
        });
        let mut view = ScopeView {
            pool,
            event: ScopeId::parse(&scope.name).and_then(ScopeId::event),
            differences: Vec::new(),
            allowance_after_reset: None,
        };
        let members = self.gates.jobs.members();
        let head = self.waiters_view().first_head(number);
        let head = head.and_then(|(job, _)| self.gates.jobs.get(job));
        let spec = head.map(|job| job.spec);
        if let Some(spec) = spec.or_else(|| members.newest_spec(number))
            && let Some(interned) = self.gates.jobs.interner().get(spec)
        {
            view.event = view.event.or(interned.spec.event.as_deref());
            if self.gates.definitions.quota_at(number).is_none() {
                let differences = members.differences(number, spec, interned);
                view.differences = differences.into_iter().map(|(_, it)| it).collect();
            }
            view.allowance_after_reset = self.new_window_allowance(number).map(saturate);
        }
        Some(view)
    }

    /// The capacity of the window that the pool's head would open at the rate it waits for (S26).
    fn new_window_allowance(self, pool: ScopeNumber) -> Option<u64> {
        let (head, Gate::Rate(number)) = self.waiters_view().first_head(pool)? else {
            return None;
        };
        let scope = self.gates.windows.scope(number)?;
        let head = self.gates.applicant(head)?;
        let window = self
            .gates
            .windows_of_job(&head)
            .into_iter()
            .find(|it| *it.name == *scope.name);
        let rate = window?.rate;
        Some(
            rate.under(self.gates.windows.rate_override(number, scope))
                .capacity(),
        )
    }
}
