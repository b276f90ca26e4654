//! Compares a poll with the replicated state to find offers, stop orders and missing attempts.

use std::collections::BTreeMap;

use fermata_api::problem::{ErrorCode, ProblemDetails};
use fermata_api::servers::{AttemptRef, JobOffer, StopOrder, StopReason};
use fermata_pool::command::Command;
use fermata_pool::job::State as JobState;
use fermata_pool::query::JobView;
use fermata_pool::{ClusterState, time as pool_time};

use crate::convert::to_api;
use crate::handlers::workers::definitions;
use crate::state::polls::{Poll, Updates, attempt_ref};
use crate::state::start_actions::StartActions;

/// Maximum offers per response. The next poll gets the rest.
const OFFERS_MAX: usize = 1_000;
/// Maximum parameter bytes per response. The first offer is always included.
const OFFERED_PARAMS_BYTES_MAX: usize = 4 * 1024 * 1024;

impl Poll {
    /// Whether the worker confirms that it no longer relies on an earlier, longer lease.
    pub(super) fn acknowledges_shorter_lease(&self) -> bool {
        let lease = self.arrival.lease.whole();
        self.arrival.longest > lease && self.lease.is_some_and(|told| told <= lease)
    }

    /// The command for a worker that has become busy, or is no longer (S232).
    pub(super) fn busy_change(&self, state: &ClusterState, is_busy: bool) -> Option<Command> {
        let has_changed = state.worker(&self.worker)?.is_busy != is_busy;
        has_changed.then(|| Command::WorkerBusy {
            holder: self.holder.clone(),
            is_busy,
        })
    }

    /// Whether the worker holds this attempt, or reports its end.
    pub(super) fn lists(&self, attempt: &AttemptRef) -> bool {
        self.holds.contains(attempt) || self.ended.contains(attempt)
    }

    /// Returns the attempts that the worker has confirmed and the poll omits, with their confirmation times.
    pub(super) fn unlisted(
        &self,
        state: &ClusterState,
    ) -> BTreeMap<AttemptRef, Option<pool_time::Instant>> {
        state
            .held_by(&self.worker)
            .filter_map(|view| match &view.job.state {
                JobState::Active(attempt) if !view.job.is_confirmed_in_advance() => {
                    let active = attempt_ref(&view.job.id, view.job.attempt);
                    Some((active, attempt.confirmed_at))
                }
                _ => None,
            })
            .filter(|(active, _)| !self.lists(active))
            .collect()
    }

    /// Collects the current instructions for this worker. `offers_next` includes the attempts that were confirmed in advance.
    pub(super) fn updates(
        &self,
        state: &ClusterState,
        actions: &StartActions,
        offers_next: bool,
    ) -> Result<Updates, ProblemDetails> {
        let worker = state
            .worker(&self.worker)
            .ok_or_else(|| definitions::unknown(&self.worker))?;
        if worker.incarnation.as_deref() != Some(&*self.holder.incarnation) {
            let detail = format!(
                "incarnation {} was superseded by a newer worker",
                self.incarnation
            );
            let problem = ProblemDetails::new(ErrorCode::Superseded, detail);
            return Err(problem.with_field("incarnation"));
        }
        let mut unlisted = self.unlisted_offers(state, actions);
        let is_held = |view: &JobView<'_>| view.job.is_held_ahead();
        let needs_newer_poll = !offers_next && !self.draining && unlisted.iter().any(is_held);
        unlisted.retain(|view| offers_next || !view.job.is_confirmed_in_advance());
        Ok(Updates {
            submissions: offers(state, &unlisted),
            stop: self.stop(state),
            drain: worker.draining && !self.draining,
            needs_newer_poll,
        })
    }

    /// In the order of their starts, in which the worker begins those that it holds ahead.
    fn unlisted_offers<'a>(
        &self,
        state: &'a ClusterState,
        actions: &StartActions,
    ) -> Vec<JobView<'a>> {
        let mut views = Vec::from_iter(state.held_by(&self.worker).filter(|view| {
            let job = view.job;
            (matches!(job.state, JobState::Starting(_)) || job.is_confirmed_in_advance())
                && !self.lists(&attempt_ref(&job.id, job.attempt))
                && !actions.is_pending(self.term, view)
        }));
        views.sort_by_key(|view| view.job.current().map(|it| (it.index, it.ordinal)));
        views
    }

    fn stop(&self, state: &ClusterState) -> Vec<StopOrder> {
        let held = self.holds.iter().filter(|held| !self.ended.contains(held));
        let mut stop: Vec<StopOrder> = held
            .filter_map(|held| {
                let reason = self.stop_reason(state, held)?;
                Some(StopOrder {
                    job: held.job.clone(),
                    attempt: held.attempt,
                    reason,
                })
            })
            .collect();
        stop.sort_unstable_by(|one, two| (&one.job, one.attempt).cmp(&(&two.job, two.attempt)));
        stop
    }

    fn stop_reason(&self, state: &ClusterState, held: &AttemptRef) -> Option<StopReason> {
        let Some(view) = state.job(&held.job) else {
            return Some(StopReason::Stale);
        };
        if view.job.attempt != held.attempt || view.worker != Some(&*self.worker) {
            return Some(StopReason::Stale);
        }
        match &view.job.state {
            JobState::Starting(_) => None,
            JobState::Active(attempt) => attempt.stop.map(to_api::stop),
            JobState::Delayed { .. }
            | JobState::Queued
            | JobState::AwaitsChildren(_)
            | JobState::Ended(_) => Some(StopReason::Stale),
        }
    }
}

/// As many as fit in one response.
fn offers(state: &ClusterState, views: &[JobView<'_>]) -> Vec<JobOffer> {
    let (mut offers, mut params_bytes) = (Vec::new(), 0);
    for view in views.iter().take(OFFERS_MAX) {
        params_bytes += view.params.map_or(0, <[u8]>::len);
        let has_room = offers.is_empty() || params_bytes <= OFFERED_PARAMS_BYTES_MAX;
        let Some(attempt) = view.job.current().filter(|_| has_room) else {
            break;
        };
        let mut offer = to_api::offer(state, view, attempt);
        // A worker that confirms a stopped attempt gets the order with the result, before its handler begins.
        offer.confirmed = attempt.confirmed_at.is_some() && attempt.stop.is_none();
        offer.ahead = view.job.is_held_ahead();
        offers.push(offer);
    }
    offers
}
