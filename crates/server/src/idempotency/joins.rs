//! Warns a submission that joined a job which does other work than it asked for (S101).

use std::sync::Arc;

use fermata_pool::ClusterState;
use fermata_pool::command::Submission;
use fermata_pool::query::JobView;

use super::fingerprint;

/// What a submission with a dedup key asked for.
pub(crate) struct Joiner {
    id: Box<str>,
    tenant: Option<Arc<str>>,
    params: Option<Box<[u8]>>,
}

impl Joiner {
    pub(crate) fn new(job: &Submission<'_>) -> Self {
        Self {
            id: job.request.id.clone(),
            tenant: job.options().tenant.as_deref().map(Into::into),
            params: job.request.params.as_deref().map(Into::into),
        }
    }

    /// Returns the warnings if the applied submission joined a job, and `None` if it created one.
    pub(crate) fn joined(&self, state: &ClusterState) -> Option<Vec<String>> {
        let job = state.job(&self.id).filter(|it| *it.job.id != *self.id)?;
        let warnings = [
            self.other_tenant(state, &job),
            self.other_params(state, &job),
        ];
        Some(warnings.into_iter().flatten().collect())
    }

    fn other_tenant(&self, state: &ClusterState, job: &JobView<'_>) -> Option<String> {
        let ours = self.tenant.as_deref();
        let theirs = state.job_options(job.number).tenant.as_deref();
        let name = |tenant: Option<&str>| {
            tenant.map_or_else(|| "no tenant".to_owned(), |it| format!("tenant {it:?}"))
        };
        (ours != theirs).then(|| {
            format!(
                "joined job \"{}\", which has {}, so this submission with {} will not run; \
                 put the tenant into the dedup key",
                job.job.id,
                name(theirs),
                name(ours)
            )
        })
    }

    fn other_params(&self, state: &ClusterState, job: &JobView<'_>) -> Option<String> {
        let of_event = || {
            state
                .event(job.spec.event.as_deref()?)?
                .definition
                .params
                .as_deref()
        };
        let is_same = match (self.params.as_deref().or_else(of_event), job.params) {
            (Some(ours), Some(theirs)) => fingerprint::is_same_json(ours, theirs),
            (ours, theirs) => ours == theirs,
        };
        (!is_same).then(|| {
            format!(
                "joined job \"{}\", which has different params, so this submission's params are not used; \
                 to run them instead, submit with replace",
                job.job.id
            )
        })
    }
}
