//! The steps from an idempotency key to the id of a job or take that depend on the current state.

use crate::convert::submission::NewJob;
use crate::idempotency::job_id;
use crate::protocol::principal::Principal;
use crate::state::AppState;

impl AppState {
    /// Removes the quotes of the idempotency key of a request with this many jobs.
    ///
    /// The first release hashed the quotes too. So that a retry still finds its jobs, they stay
    /// while a job that was submitted that way is retained.
    pub(crate) fn canonical_key(&self, key: String, jobs: usize) -> String {
        let Some(bare) = job_id::unquote(&key) else {
            return key;
        };
        let ids: Vec<_> = (0..jobs)
            .map(|it| job_id::choose(None, Some(&key), it))
            .collect();
        let keeps_quotes = self
            .replica
            .read(|state| ids.iter().any(|id| state.is_anonymous_job(id)));
        if keeps_quotes { key } else { bare }
    }

    /// The id that the sender's owner uses for a derived one (S111). `None` if the sender has no
    /// key.
    pub(crate) fn scoped_id(&self, principal: &Principal, id: &str) -> Option<Box<str>> {
        let key = principal.key.as_ref()?;
        let scoped = self.replica.read(|state| state.scoped_id(&key.id, id));
        Some(scoped.unwrap_or_else(|| id.into()))
    }

    /// Scopes a job whose id comes from an idempotency key.
    pub(crate) fn scope_job(&self, principal: &Principal, job: &mut NewJob) {
        if let Some(id) = self.scoped_id(principal, &job.request.id) {
            job.set_derived_id(id);
        }
    }
}
