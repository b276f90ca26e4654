//! What an API key may do, for the checks that the HTTP server makes before it proposes.

use alloc::boxed::Box;
use alloc::sync::Arc;
use alloc::vec::Vec;

use crate::engine::ClusterState;
use crate::model::access::ApiKey;
use crate::model::attribute::Attribute;
use crate::model::command::JobRequest;
use crate::model::definitions::WorkerDefinition;
use crate::model::job::JobNumber;
use crate::model::limits::InvalidField;
use crate::model::outcome::Refusal;
use crate::model::quota::Cost;
use crate::model::submission::Submission;

impl ClusterState {
    /// Checks that a submitter key may make these submissions, in order.
    ///
    /// # Errors
    /// The position and field of the first submission that it may not make.
    pub fn authorize_submissions(
        &self,
        key: &ApiKey,
        submissions: &[(usize, Submission<'_>)],
    ) -> Result<(), (usize, InvalidField)> {
        self.authorizer().authorize_submissions(key, submissions)
    }

    /// Gives submissions, in order, the tenant, priority and targets that their key implies.
    pub fn restrict_requests(
        &self,
        key: &ApiKey,
        batch: &mut [(&mut JobRequest, &mut Vec<Attribute>)],
    ) {
        self.authorizer().restrict_requests(key, batch);
    }

    /// Checks that a key may add a job after `earlier` others that are not in the state.
    ///
    /// # Errors
    /// Its owner has reached the key's `unfinished_max`.
    pub fn check_owner_room(&self, key: &ApiKey, earlier: u64) -> Result<(), Refusal> {
        self.authorizer().check_owner_room(key, earlier)
    }

    /// Rejects a confined key's cost that could use up a shared rate without charging its tenant
    /// (S118).
    ///
    /// # Errors
    /// The first cost that names a window where it must name a unit.
    pub fn authorize_costs(&self, key: &ApiKey, costs: &[Cost]) -> Result<(), InvalidField> {
        self.authorizer().authorize_costs(key, costs)
    }

    /// Whether a key may act as the submitter of a job. A job without an owner belongs to every key
    /// whose bindings cover it, unless the cluster submitted it.
    #[must_use]
    pub fn owns_job(&self, key: &ApiKey, job: JobNumber) -> bool {
        self.authorizer().owns_job(key, job)
    }

    /// The keys of which one must allow each child of a job, in the order to try. `None` if the job needs no key.
    #[must_use]
    pub fn keys_of_parent(&self, parent: JobNumber) -> Option<Vec<&Arc<ApiKey>>> {
        self.authorizer().keys_of_parent(parent)
    }

    /// The id that a request of this API key must use in place of a derived one, if it differs.
    #[must_use]
    pub fn scoped_id(&self, key: &str, id: &str) -> Option<Box<str>> {
        self.authorizer().scoped_id(key, id)
    }

    /// Whether a job exists and was submitted without an API key.
    #[must_use]
    pub fn is_anonymous_job(&self, id: &str) -> bool {
        let job = self.jobs.holder_of_id(id, &self.header);
        job.is_some_and(|job| self.jobs.job_owner(job).is_none())
    }

    /// Checks that a worker key may act for a worker, which need not exist.
    ///
    /// # Errors
    /// The key is bound to another worker, or another owner uses this ID.
    pub fn authorize_worker(&self, key: &ApiKey, worker: &str) -> Result<(), InvalidField> {
        self.authorizer().authorize_worker(key, worker)
    }

    /// Checks that a worker key may store this definition.
    ///
    /// # Errors
    /// The key may not join one of the groups, or use the id.
    pub fn authorize_definition(
        &self,
        key: &ApiKey,
        definition: &WorkerDefinition,
    ) -> Result<(), InvalidField> {
        self.authorizer().authorize_definition(key, definition)
    }

    /// Checks that a worker key may receive the jobs of a worker's id and current groups.
    ///
    /// # Errors
    /// Another key has put the worker in a group that this one may not join, or lists its id.
    pub fn authorize_membership(&self, key: &ApiKey, worker: &str) -> Result<(), InvalidField> {
        self.authorizer().authorize_membership(key, worker)
    }
}
