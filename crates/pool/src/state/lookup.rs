//! Row lookups shared by the higher layers.

use crate::collections::digest::hash_of;
use crate::model::definitions::Override;
use crate::model::job::{Job, JobNumber, KindNumber, ServerNumber, State};
use crate::model::outcome::{Refusal, Standing};
use crate::model::queue_order::order_of;
use crate::model::scope::{Gate, Head, Scope, Waits};
use crate::model::server::Server;
use crate::model::time::Instant;
use crate::model::window::Window;
use crate::state::Pool;
use crate::state::index::interner::InternedSpec;
use alloc::sync::Arc;

impl Pool {
    pub(crate) fn now(&self) -> Instant {
        self.header.stamp.at
    }

    pub(crate) fn number_of_job(&self, id: &str) -> Option<JobNumber> {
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

    /// The window of a scope, unless it has expired (S30).
    pub(crate) fn live_window<'a>(&'a self, scope: &'a Scope, at: Instant) -> Option<&'a Window> {
        let sizes = scope.sizes.as_ref();
        scope
            .window
            .as_ref()
            .filter(|window| !window.is_expired(sizes, at, &self.runs))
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
