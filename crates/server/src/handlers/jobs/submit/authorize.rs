//! Authorizes every submission (S58, S106, S113).
//!
//! A restricted key's tenant, priority and targets are filled in here, and an estimated cost is fitted to
//! them, so that a dry run sees the same submission. The state machine checks them again when it applies the submission.

use fermata_api::problem::ProblemDetails;
use fermata_pool::ClusterState;
use fermata_pool::access::ApiKey;
use fermata_pool::limits::InvalidField;

use super::hidden::hidden_items;
use super::tenants::{Tenants, may_inherit};
use crate::convert::rejections;
use crate::convert::submission::NewJob;
use crate::handlers::operation::Runner;
use crate::protocol::response::ApiError;

impl Runner<'_> {
    /// Gives the submissions the tenant, priority and targets that the sender's key implies, and checks
    /// that the sender may make them. `locate` adds a submission's position to its problem.
    ///
    /// A submission that names an invisible resource fails alone, as if that were missing. A forbidden
    /// submission fails them all.
    pub(super) async fn authorize_requests(
        &mut self,
        submissions: &mut [Result<NewJob, ProblemDetails>],
        locate: fn(ProblemDetails, usize) -> ProblemDetails,
    ) -> Result<(), ApiError> {
        let (app, principal, visibility) = (self.app, self.principal, &self.visibility);
        if submissions.iter().flatten().any(may_inherit) {
            let choose = |state: &ClusterState| {
                Tenants::choose(state, principal, submissions.iter().flatten())
            };
            let mut tenants = app.replica.read(choose);
            if !tenants.is_certain {
                // A new leader may not have applied the event, or the workflow's submission, yet.
                self.confirmation.wait(app).await?;
                tenants = app.replica.read(choose);
            }
            tenants.assign(submissions.iter_mut().flatten());
        }
        if let (Some(key), Some(_)) = (&principal.key, &principal.restrictions) {
            let mut parts = Vec::from_iter(submissions.iter_mut().flatten().map(NewJob::parts_mut));
            app.replica
                .read(|state| state.restrict_requests(key, &mut parts));
        }

        let find_hidden = |state: &ClusterState| hidden_items(state, visibility, submissions);
        if !visibility.is_all() && !app.replica.read(find_hidden).is_empty() {
            // A new leader may not have applied the definition yet.
            self.confirmation.wait(app).await?;
            let refusals = app.replica.read(find_hidden);
            for (position, refusal) in refusals {
                let mut problem = rejections::refusal(refusal);
                problem.detail.push_str(", or this key may not see it");
                submissions[position] = Err(locate(problem, position));
            }
        }

        for (position, submission) in submissions.iter_mut().enumerate() {
            if let Ok(job) = submission
                && job.has_estimate()
                && app.replica.read(|state| job.fit(state)).is_err()
            {
                // A new leader may not have applied the quota, or its last edit, yet.
                self.confirmation.wait(app).await?;
                if let Err(refusal) = app.replica.read(|state| job.fit(state)) {
                    *submission = Err(locate(self.rejection(refusal), position));
                }
            }
        }

        let check = |state: &ClusterState, key: &ApiKey| {
            check_bindings(state, key, submissions).map_err(|(position, fault)| {
                let mut error = ApiError::forbidden_field(key, fault);
                *error.problem = locate(*error.problem, position);
                error
            })
        };
        app.authorize(principal, &mut self.confirmation, check)
            .await
    }

    /// [`Self::authorize_requests`] for a request with one submission.
    pub(in crate::handlers) async fn authorize_request(
        &mut self,
        job: NewJob,
    ) -> Result<NewJob, ApiError> {
        let mut submissions = [Ok(job)];
        self.authorize_requests(&mut submissions, |problem, _| problem)
            .await?;
        let [job] = submissions;
        Ok(job?)
    }
}

fn check_bindings(
    state: &ClusterState,
    key: &ApiKey,
    submissions: &[Result<NewJob, ProblemDetails>],
) -> Result<(), (usize, InvalidField)> {
    // Most requests have one submission, which needs no allocation.
    if let [Ok(job)] = submissions {
        return state.authorize_submissions(key, &[(0, job.submission())]);
    }
    let submissions = submissions.iter().enumerate();
    let valid =
        submissions.filter_map(|(position, job)| Some((position, job.as_ref().ok()?.submission())));
    state.authorize_submissions(key, &Vec::from_iter(valid))
}
