//! Explains why a job is waiting.
//!
//! The report lists all gates in S12 order, and the first closed one blocks the job. The job may be
//! registered at a later gate if an earlier one has closed since its last evaluation (S20).

use crate::explain::prediction::Subject;
use crate::explain::report::Why;
use crate::model::job::{ScopeNumber, State};
use crate::model::queue_order::{job_of, order_of};
use crate::model::scope::Gate;
use crate::model::time::{Calendar, Instant};
use crate::state::Pool;

impl Pool {
    /// Explains a job's status as of `at`, or the state's timestamp if that is later.
    #[must_use]
    pub fn why(&self, id: &str, at: Instant, calendar: Calendar<'_>) -> Option<Why<'_>> {
        let at = at.max(self.now());
        let number = self.number_of_job(id)?;
        let job = self.jobs.get(&number)?;
        let interned = self.interned(job);
        let name = Pool::pool_name_of(job, &interned);
        let is_fixed = job.unresolved.is_none();
        let mut why = Why::new(
            self.status_of(job),
            is_fixed.then(|| name.clone().into_owned()),
        );
        let due = match &job.state {
            State::Delayed { due } => Some(*due),
            State::Queued => None,
            State::Starting(_) | State::Active(_) | State::Ended(_) => return Some(why),
        };
        let Some(pool) = job.pool else {
            why.earliest = due;
            return Some(why);
        };
        let order = order_of(number, job);
        self.fill_position(&mut why, pool, order, due.is_none());
        let subject = Subject {
            pool,
            name: &name,
            interned: &interned,
            order,
            put_back: job.put_back,
            gate: why.waits_for.unwrap_or(Gate::Due),
            due,
            at,
            calendar,
        };
        self.fill_prediction(&mut why, &subject);
        Some(why)
    }

    /// Fills in the queue position and the head.
    pub(super) fn fill_position<'a>(
        &'a self,
        why: &mut Why<'a>,
        pool: ScopeNumber,
        place: u64,
        waits: bool,
    ) {
        let Some(known) = self.index.scopes.get(&pool) else {
            why.position = waits.then_some(0);
            return;
        };
        if waits {
            why.position = Some(known.queue.rank(place) as u64);
        }
        let first = known.queue.first().filter(|first| *first < place);
        why.behind = first
            .and_then(|it| self.jobs.get(&job_of(it)))
            .map(|job| &*job.id);
        let head = self.scopes.get(&pool).and_then(|scope| scope.head);
        why.waits_for = head
            .filter(|head| head.job == job_of(place))
            .map(|head| self.gate_of(head));
    }
}
