//! Explains why a job is waiting.
//!
//! The report lists all gates in evaluation order (S12), and the first closed one blocks the job.
//! The job may be registered at a later gate if an earlier one closed after its last evaluation (S20).

use crate::explain::prediction::{Predictor, Subject};
use crate::explain::report::Why;
use crate::model::job::State;
use crate::model::scope::Gate;
use crate::model::time::{Calendar, Instant};
use crate::parts::gates::Applicant;

impl<'a> Predictor<'a> {
    /// See `ClusterState::why`.
    pub(super) fn why(self, id: &str, at: Instant, calendar: Calendar<'_>) -> Option<Why<'a>> {
        let at = at.max(self.gates.now());
        let number = self.gates.jobs.number_of_job(id)?;
        let job = self.gates.jobs.get(number)?;
        let interned = self.gates.jobs.interned(job);
        let name = self.gates.jobs.pool_name(number, job, &interned);
        let is_fixed = job.unresolved.is_none();
        let mut why = Why::new(
            self.gates.status_of(job),
            is_fixed.then(|| name.clone().into_owned()),
        );
        let due = match &job.state {
            // A worker may have room at any time.
            State::Delayed { .. } if self.gates.jobs.awaits_other_worker(number) => Some(at),
            State::Delayed { due } => Some(*due),
            State::Queued => None,
            State::Starting(_) | State::Active(_) | State::AwaitsChildren(_) | State::Ended(_) => {
                return Some(why);
            }
        };
        let Some(pool) = job.pool else {
            why.earliest = due;
            return Some(why);
        };
        let job = self.gates.applicant_in(pool, number, job);
        self.fill_position(&mut why, &job, due.is_none());
        let subject = Subject {
            job,
            name: &name,
            gate: why.waits_for.unwrap_or(Gate::Due),
            due,
            at,
            calendar,
            deadline: self.gates.jobs.queue_deadline(number),
        };
        self.fill_prediction(&mut why, &subject);
        why.is_exact &= !self.gates.may_await_other_worker(number);
        Some(why)
    }

    /// Fills in the queue position and the head.
    pub(super) fn fill_position(self, why: &mut Why<'a>, applicant: &Applicant, waits: bool) {
        let queue = self.waiters.jobs_in(&applicant.queue);
        let first = match applicant.quota {
            Some(_) => self.query.waiters_view().first_ahead(applicant),
            None => queue.and_then(|jobs| jobs.first()),
        };
        let in_own_lane = first.filter(|first| *first < applicant.order);
        let in_other_lane = self.query.waiters_view().first_lacking_worker(applicant);
        let ahead = queue.map_or(0, |jobs| jobs.rank(applicant.order));
        why.position = waits.then(|| ahead as u64 + u64::from(in_other_lane.is_some()));
        why.behind = (in_other_lane.or(in_own_lane))
            .and_then(|first| self.gates.jobs.get(self.gates.jobs.job_at(first)))
            .map(|job| &*job.id);
        let head = self
            .query
            .waiters_view()
            .head_of(&applicant.queue)
            .filter(|(job, _)| *job == applicant.number());
        why.waits_for = head.map(|(job, gate)| {
            let managed = self.waiters.managed();
            managed.get(job).map_or(gate, |it| managed.awaited_gate(it))
        });
    }
}
