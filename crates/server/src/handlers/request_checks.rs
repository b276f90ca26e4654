//! The parts of request parsing that depend on the current state.

use fermata_api::bounds::PARAMS_BYTES_MAX;
use fermata_api::params::Params;
use fermata_api::problem::ProblemDetails;
use fermata_pool::limits::InvalidField;
use fermata_pool::outcome::Refusal;
use http::HeaderMap;

use crate::convert::rejections;
use crate::convert::submission::NewJob;
use crate::idempotency::job_id;
use crate::protocol::extract::{self, ExpectedRevision};
use crate::protocol::principal::Principal;
use crate::state::AppState;

/// A resource with a revision.
#[derive(Clone, Copy)]
pub(crate) enum Resource<'a> {
    Event(&'a str),
    Category(&'a str),
    Server(&'a str),
    Quota(&'a str),
    Settings,
}

impl AppState {
    /// Reduces a request's preconditions to one revision, which the command then checks atomically.
    pub(crate) fn expected(
        &self,
        resource: Resource<'_>,
        headers: &HeaderMap,
        body: Option<u64>,
    ) -> Result<ExpectedRevision, ProblemDetails> {
        let current = self.replica.read(|pool| match resource {
            Resource::Event(id) => pool.event(id).map(|it| it.revision),
            Resource::Category(id) => pool.category(id).map(|it| it.revision),
            Resource::Server(id) => pool.server(id).map(|it| it.revision),
            Resource::Quota(name) => pool.quota(name).map(|it| it.revision),
            Resource::Settings => Some(pool.stored_settings().revision),
        });
        extract::expected(headers, body, current)
    }

    /// Rejects params that no setting allows, naming the limit in force. The pool checks the rest.
    pub(crate) fn check_params(&self, params: Option<&Params>) -> Result<(), ProblemDetails> {
        let bytes = params.map_or(0, |it| it.as_json().len());
        if bytes <= PARAMS_BYTES_MAX {
            return Ok(());
        }
        let limit = self.replica.read(|pool| pool.settings().params_bytes_max);
        let fault = InvalidField::new(
            "params",
            format!("{bytes} bytes"),
            format!("at most {limit} bytes"),
        );
        Err(rejections::refusal(Refusal::Invalid(fault)))
    }

    /// Removes the quotes of the idempotency key of a request with this many jobs.
    ///
    /// The first release hashed the quotes too. So that a retry still finds its jobs, they stay
    /// while such a node may lead, and while a job launched that way is retained.
    pub(crate) fn canonical_key(&self, key: String, jobs: usize) -> String {
        let Some(bare) = job_id::unquote(&key) else {
            return key;
        };
        let ids: Vec<_> = (0..jobs)
            .map(|it| job_id::choose(None, Some(&key), it))
            .collect();
        let keeps_quotes = self.replica.read(|pool| {
            pool.features().may_include_first_release()
                || ids.iter().any(|id| pool.is_anonymous_job(id))
        });
        if keeps_quotes { key } else { bare }
    }

    /// The id that the sender's owner uses for a derived one (S111). `None` if the sender has no
    /// key, or the format does not tell owners apart.
    pub(crate) fn scoped_id(&self, principal: &Principal, id: &str) -> Option<Box<str>> {
        let key = principal.key.as_ref()?;
        self.replica.read(|pool| {
            let is_scoped = pool.features().scopes_idempotency_keys();
            is_scoped.then(|| pool.scoped_id(&key.id, id).unwrap_or_else(|| id.into()))
        })
    }

    /// Scopes a job whose id comes from an idempotency key.
    pub(crate) fn scope_job(&self, principal: &Principal, job: &mut NewJob) {
        if let Some(id) = self.scoped_id(principal, &job.launch.id) {
            job.set_derived_id(id);
        }
    }
}
