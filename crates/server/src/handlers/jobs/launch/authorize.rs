//! Authorizes every launch (S58, S106, S113).
//!
//! A restricted key's tenant, priority and targets are filled in here, before the proposal, so that
//! a dry run sees the same launch. The pool checks them again when it applies the launch.

use fermata_api::problem::ProblemDetails;
use fermata_pool::Pool;
use fermata_pool::access::ApiKey;
use fermata_pool::limits::InvalidField;

use super::hidden::hidden_items;
use super::tenants::{Tenants, may_inherit};
use crate::convert::rejections;
use crate::convert::submission::NewJob;
use crate::handlers::operation::Runner;
use crate::protocol::response::ApiError;

impl Runner<'_> {
    /// Gives the launches the tenant, priority and targets that the sender's key implies, and checks
    /// that the sender may make them. `locate` adds a launch's position to its problem.
    ///
    /// A launch that names an invisible resource fails alone, as if that were missing. A forbidden
    /// launch fails them all.
    pub(super) async fn authorize_launches(
        &mut self,
        launches: &mut [Result<NewJob, ProblemDetails>],
        locate: fn(ProblemDetails, usize) -> ProblemDetails,
    ) -> Result<(), ApiError> {
        let (app, principal, visibility) = (self.app, self.principal, &self.visibility);
        if launches.iter().flatten().any(may_inherit) {
            let choose = |pool: &Pool| Tenants::choose(pool, principal, launches.iter().flatten());
            let mut tenants = app.replica.read(choose);
            if !tenants.is_certain {
                // A new leader may not have applied the event, or the workflow's launch, yet.
                self.confirmation.wait(app).await?;
                tenants = app.replica.read(choose);
            }
            tenants.assign(launches.iter_mut().flatten());
        }
        if let (Some(key), Some(_)) = (&principal.key, &principal.restrictions) {
            let mut parts = Vec::from_iter(launches.iter_mut().flatten().map(NewJob::parts_mut));
            app.replica
                .read(|pool| pool.restrict_launches(key, &mut parts));
        }

        let find_hidden = |pool: &Pool| hidden_items(pool, visibility, launches);
        if !visibility.is_all() && !app.replica.read(find_hidden).is_empty() {
            // A new leader may not have applied the definition yet.
            self.confirmation.wait(app).await?;
            let refusals = app.replica.read(find_hidden);
            for (position, refusal) in refusals {
                let mut problem = rejections::refusal(refusal);
                problem.detail.push_str(", or this key may not see it");
                launches[position] = Err(locate(problem, position));
            }
        }

        let check = |pool: &Pool, key: &ApiKey| {
            check_bindings(pool, key, launches).map_err(|(position, fault)| {
                let mut error = ApiError::forbidden_field(key, fault);
                *error.problem = locate(*error.problem, position);
                error
            })
        };
        app.authorize(principal, &mut self.confirmation, check)
            .await
    }

    /// [`Self::authorize_launches`] for a request with one launch.
    pub(in crate::handlers) async fn authorize_launch(
        &mut self,
        job: NewJob,
    ) -> Result<NewJob, ApiError> {
        let mut launches = [Ok(job)];
        self.authorize_launches(&mut launches, |problem, _| problem)
            .await?;
        let [job] = launches;
        Ok(job?)
    }
}

fn check_bindings(
    pool: &Pool,
    key: &ApiKey,
    launches: &[Result<NewJob, ProblemDetails>],
) -> Result<(), (usize, InvalidField)> {
    // Most requests have one launch, which needs no allocation.
    if let [Ok(job)] = launches {
        return pool.authorize_submissions(key, &[(0, job.submission())]);
    }
    let launches = launches.iter().enumerate();
    let valid =
        launches.filter_map(|(position, job)| Some((position, job.as_ref().ok()?.submission())));
    pool.authorize_submissions(key, &Vec::from_iter(valid))
}
