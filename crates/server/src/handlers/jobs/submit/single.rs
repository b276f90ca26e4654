//! Validates one submission and chooses its id, on its own route or in `POST /v1/batch`.

use fermata_api::jobs::Launch;
use fermata_api::problem::ProblemDetails;
use fermata_pool::trace::TraceContext;

use crate::convert::submission::NewJob;
use crate::idempotency::fingerprint;
use crate::idempotency::job_id::{self, IdSeed};
use crate::state::AppState;

/// A validated submission that is not authorized yet.
#[derive(Clone)]
pub(in crate::handlers) struct SingleSubmission {
    pub(in crate::handlers) job: NewJob,
    /// Whether the id comes from an idempotency key.
    pub(in crate::handlers) is_derived: bool,
    pub(in crate::handlers) trace: Option<TraceContext>,
    /// Whether its cost is being fitted a second time, because the pool has rejected the first.
    pub(super) is_refit: bool,
}

/// Where the id of a submission comes from, unless it has its own.
pub(in crate::handlers) enum IdSource {
    Key(String),
    /// Has the submission's position in its request.
    Seed(IdSeed, usize),
}

impl SingleSubmission {
    /// `json` is the text from which `request` was parsed.
    pub(in crate::handlers) fn new(
        app: &AppState,
        request: Launch,
        json: &str,
        source: IdSource,
        trace: Option<TraceContext>,
    ) -> Result<Self, ProblemDetails> {
        app.check_params(request.params.as_ref())?;
        let (id, is_derived) = match (&request.id, source) {
            (Some(own), _) => (own.clone(), false),
            (None, IdSource::Seed(seed, position)) => (seed.id(position), false),
            (None, IdSource::Key(key)) => {
                let key = app.canonical_key(key, 1);
                (job_id::choose(None, Some(&key), 0), true)
            }
        };
        let has_new_id = request.id.is_none() && !is_derived;
        let mut job = NewJob::new(request, &id, fingerprint::of_submission(json))?;
        job.has_new_id = has_new_id;
        Ok(Self {
            job,
            is_derived,
            trace,
            is_refit: false,
        })
    }
}
