//! Renews the lease of a repeated submission with `confirm` (S41, S87).
//!
//! The response to such a submission may be the permit, and its holder counts the lease from when it
//! sent the request. A first submission starts the lease after that time. A repeat must renew it, or the
//! leader would count from the first one and could free the slot while the holder still runs.

use fermata_pool::attribute::Attribute;
use fermata_pool::outcome::{JobOutcome, Refusal};
use tokio::time::timeout_at;

use crate::handlers::operation::{Reply, Runner, Submitted};
use crate::protocol::deadline::Deadline;
use crate::protocol::response::ApiError;
use crate::state::AppState;

impl Runner<'_> {
    /// A submission whose lease cannot be renewed becomes an unknown outcome.
    pub(in crate::handlers) async fn renew_repeated_submissions(
        &self,
        replies: &mut [Result<Reply, ApiError>],
    ) {
        let (mut positions, mut outcomes) = (Vec::new(), Vec::new());
        for (position, reply) in replies.iter_mut().enumerate() {
            if let Ok(Reply::Submitted(Submitted { outcome, .. })) = reply
                && self.app.needs_renewal(outcome)
            {
                positions.push(position);
                outcomes.push(outcome);
            }
        }
        if positions.is_empty() {
            return;
        }
        let renewed = Box::pin(self.app.renew_repeated(self.deadline, outcomes)).await;
        for (position, is_renewed) in positions.into_iter().zip(renewed) {
            if !is_renewed {
                replies[position] = Err(ApiError::unknown());
            }
        }
    }
}

impl AppState {
    fn needs_renewal(&self, outcome: &JobOutcome) -> bool {
        outcome.repeated
            && !outcome.status.is_final()
            && self.replica.read(|state| {
                // The renewal reports a job that is gone.
                let job = state.job(&outcome.job);
                job.is_none_or(|it| {
                    state
                        .job_attributes(it.number)
                        .contains(&Attribute::Confirm)
                })
            })
    }

    /// Renews each lease, or updates the outcome if its job has ended meanwhile. Returns false for
    /// those whose outcome is unknown. That is never `no_leader`, because a submission was applied.
    async fn renew_repeated(
        &self,
        deadline: Deadline,
        outcomes: Vec<&mut JobOutcome>,
    ) -> Vec<bool> {
        let jobs = Vec::from_iter(outcomes.iter().map(|it| &*it.job));
        let Ok(Ok(heard)) = timeout_at(deadline.at, self.replica.callers_heard(&jobs)).await else {
            return vec![false; outcomes.len()];
        };
        let finish = |(outcome, heard): (&mut JobOutcome, Result<(), Refusal>)| match heard {
            Ok(()) => true,
            Err(Refusal::Final) => {
                let status = self.replica.read(|state| state.job_status(&outcome.job));
                status.map(|it| outcome.status = it).is_some()
            }
            Err(_) => false,
        };
        outcomes.into_iter().zip(heard).map(finish).collect()
    }
}
