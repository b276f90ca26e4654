//! What a launch would inherit or join.

use alloc::sync::Arc;

use crate::engine::Pool;
use crate::model::command::Launch;
use crate::model::submission::Submission;

impl Pool {
    /// The id of the job that a launch has joined or would join, instead of creating one (S101).
    #[must_use]
    pub fn duplicate_of(&self, submission: &Submission<'_>) -> Option<&str> {
        self.resolver().duplicate_of(submission)
    }

    /// The length of the parameters that this launch's job has, or would have.
    #[must_use]
    pub fn params_len(&self, launch: &Launch) -> usize {
        self.resolver().params_len(launch)
    }

    /// The tenant that a nested permit without one gets: its lender's, if a quota limits them both (S142).
    #[must_use]
    pub fn inherited_tenant(&self, submission: &Submission<'_>) -> Option<Arc<str>> {
        self.resolver().inherited_tenant(submission)
    }
}
