//! Row lookups shared by the higher layers.

use crate::collections::digest::hash_of;
use crate::model::attribute::find_attribute;
use crate::model::definitions::Override;
use crate::model::job::{Job, JobNumber, KindNumber, ScopeNumber, ServerNumber, State};
use crate::model::outcome::{Refusal, Standing};
use crate::model::queue_order::order_of;
use crate::model::quota::LaunchOptions;
use crate::model::rate::RateOverride;
use crate::model::scope::{Gate, Head, Scope, Waits};
use crate::model::server::Server;
use crate::model::time::Instant;
use crate::model::window::meter::Meter;
use crate::state::Pool;
use crate::state::index::interner::InternedSpec;
use alloc::sync::Arc;

impl Pool {
    pub(crate) fn now(&self) -> Instant {
        self.header.stamp.at
    }

    /// The job with this id, or the one that the launch with this id joined (S101).
    pub(crate) fn number_of_job(&self, id: &str) -> Option<JobNumber> {
        self.job_behind(self.row_with_id(id)?)
    }

    /// The job that a row stands for, if it is retained.
    pub(crate) fn job_behind(&self, row: JobNumber) -> Option<JobNumber> {
        match find_attribute!(self.job_attributes(row), DuplicateOf) {
            Some(joined) => self.jobs.get(joined).map(|_| *joined),
            None => Some(row),
        }
    }

    pub(crate) fn row_with_id(&self, id: &str) -> Option<JobNumber> {
        let predicate = |number| self.jobs.get(&number).is_some_and(|job| &*job.id == id);
        self.index.job_ids.find(hash_of(id), predicate)
    }

    pub(crate) fn interned(&self, job: &Job) -> Arc<InternedSpec> {
        match self.index.interner.get(job.terms) {
            Some(interned) => Arc::clone(interned),
            // Every job holds a reference to its spec; see `check_invariants`.
            None => unreachable!("a job's spec is missing"),
        }
    }

    pub(crate) fn status_of(&self, job: &Job) -> Standing {
        let server_id = |number: Option<ServerNumber>| {
            number
                .and_then(|it| self.servers.get(&it))
                .map(|server| Arc::clone(&server.definition.id))
        };
        match &job.state {
            State::Delayed { .. } => Standing::Delayed,
            State::Queued => Standing::Queued,
            State::Starting(attempt) => Standing::Starting {
                attempt: job.attempt,
                server: server_id(attempt.server),
            },
            State::Active(attempt) => Standing::Active {
                attempt: job.attempt,
                server: server_id(attempt.server),
            },
            State::Ended(end) => match end.result {
                Ok(code) => Standing::Complete { code },
                Err(reason) => Standing::Aborted { reason },
            },
        }
    }

    /// Whether the job's event was deleted (S10).
    pub(crate) fn event_is_missing(&self, interned: &InternedSpec) -> bool {
        interned
            .terms
            .event
            .as_ref()
            .is_some_and(|event| self.events.get(event).is_none())
    }

    pub(crate) fn server_named(&self, id: &str) -> Result<(ServerNumber, &Server), Refusal> {
        let number = self.index.fleet.number(id);
        let found = number.and_then(|number| Some((number, &**self.servers.get(&number)?)));
        found.ok_or_else(|| Refusal::unknown_server(id))
    }

    /// The gate that a head waits for.
    pub(crate) fn gate_of(&self, head: Head) -> Gate {
        match head.waits {
            Waits::Alone(gate) => gate,
            Waits::InKind(class) => {
                let job = self.jobs.get(&head.job);
                let order = job.map(|job| order_of(head.job, job));
                let segment = order.and_then(|order| self.segment_of(class, order));
                segment.map_or(Gate::Due, |(_, gate)| gate)
            }
        }
    }

    /// The start and gate of the segment that contains `order`.
    pub(crate) fn segment_of(&self, class: KindNumber, order: u64) -> Option<(u64, Gate)> {
        let before = self.segments.range((class, 0)..=(class, order)).next_back();
        before.map(|((_, begin), gate)| (*begin, *gate))
    }

    /// The effect of a scope's override on its rate.
    pub(crate) fn rate_override(&self, number: ScopeNumber, scope: &Scope) -> RateOverride {
        let sizes = scope.sizes.as_ref();
        let large_count = sizes.and_then(|_| self.large_overrides.get(&number));
        RateOverride::new(sizes, large_count.copied())
    }

    /// The window of a scope, unless it has expired (S30).
    pub(crate) fn live_window(
        &self,
        number: ScopeNumber,
        scope: &Scope,
        at: Instant,
    ) -> Option<Meter> {
        let window = Meter::from(scope.window.as_ref()?);
        let sizes = self.rate_override(number, scope);
        (!window.is_expired(sizes, at, &self.history)).then_some(window)
    }

    /// The open window with this ID, and its scope.
    pub(crate) fn named_window(&self, name: &str) -> Option<(ScopeNumber, Meter)> {
        let number = *self.index.scope_names.get(name)?;
        Some((
            number,
            self.live_window(number, self.scopes.get(&number)?, self.now())?,
        ))
    }

    /// The end of a scope's backoff, if that is after `at` (S66).
    pub(crate) fn backoff_of(&self, number: ScopeNumber, at: Instant) -> Option<Instant> {
        let until = self.backoffs.get(&number).copied();
        until.filter(|until| *until > at)
    }

    /// When the backoff of a pool or bucket ends, if it lasts beyond `at` (S66).
    #[must_use]
    pub fn backoff_until(&self, name: &str, at: Instant) -> Option<Instant> {
        self.backoff_of(*self.index.scope_names.get(name)?, at.max(self.now()))
    }

    /// The costs and tenant that a job was launched with.
    #[must_use]
    pub fn launch_options(&self, job: JobNumber) -> &LaunchOptions {
        static NONE: LaunchOptions = LaunchOptions::NONE;
        self.options_of(job).map_or(&NONE, |options| options)
    }

    pub(crate) fn options_of(&self, job: JobNumber) -> Option<&Arc<LaunchOptions>> {
        let is_used = self.job_options.len() > 0;
        is_used.then(|| self.job_options.get(&job))?
    }

    /// The count of a pool's or bucket's override, which [`Override::count`] may not hold (S68).
    #[must_use]
    pub fn override_count(&self, name: &str) -> Option<u64> {
        self.named_rate_override(name).count
    }

    pub(crate) fn named_rate_override(&self, name: &str) -> RateOverride {
        let number = self.index.scope_names.get(name);
        let sizes = number.and_then(|it| Some(self.rate_override(*it, self.scopes.get(it)?)));
        sizes.unwrap_or_default()
    }

    /// The override of a pool or bucket.
    #[must_use]
    pub fn override_of(&self, name: &str) -> Option<&Override> {
        self.scopes
            .get(self.index.scope_names.get(name)?)?
            .sizes
            .as_ref()
    }
}
