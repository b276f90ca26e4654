//! The steps of one launch, on its own route or in `POST /v1/batch`.

use fermata_api::jobs::Launch;
use fermata_api::problem::ProblemDetails;
use fermata_pool::Pool;
use fermata_pool::attribute::Attribute;
use fermata_pool::outcome::Outcome;
use fermata_pool::trace::TraceContext;

use crate::compat::borrowers::names_holder;
use crate::convert::submission::NewJob;
use crate::handlers::operation::{Pending, Reply, Runner, Step};
use crate::idempotency::fingerprint;
use crate::idempotency::job_id::{self, IdSeed};
use crate::protocol::response::ApiError;
use crate::state::{AppState, unexpected};

/// A validated launch that is not authorized yet.
#[derive(Clone)]
pub(in crate::handlers) struct SingleLaunch {
    pub(in crate::handlers) job: NewJob,
    /// Whether the id comes from an idempotency key.
    pub(in crate::handlers) is_derived: bool,
    pub(in crate::handlers) trace: Option<TraceContext>,
}

/// Where the id of a launch comes from, unless it has its own.
pub(in crate::handlers) enum IdSource {
    Key(String),
    /// Has the launch's position in its request.
    Seed(IdSeed, usize),
}

impl SingleLaunch {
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
            (None, IdSource::Seed(seed, place)) => (seed.id(place), false),
            (None, IdSource::Key(key)) => {
                let key = app.canonical_key(key, 1);
                (job_id::choose(None, Some(&key), 0), true)
            }
        };
        let has_new_id = request.id.is_none() && !is_derived;
        let mut job = NewJob::new(request, &id, fingerprint::of_launch(json))?;
        job.has_new_id = has_new_id;
        if job.borrows()
            && names_holder(json)
            && app.replica.read(Pool::features).lends_single_slots()
        {
            job.parts_mut().1.push(Attribute::NamesHolder);
        }
        Ok(Self {
            job,
            is_derived,
            trace,
        })
    }
}

impl Runner<'_> {
    /// The launch's job, with the id that it has for the sender's owner (S111).
    pub(super) fn scoped_job(&self, mut launch: SingleLaunch) -> NewJob {
        if launch.is_derived {
            self.app.scope_job(self.principal, &mut launch.job);
        }
        launch.job
    }

    /// The attributes that every job of a request gets from its sender.
    pub(super) fn sender(&self, trace: Option<TraceContext>) -> Vec<Attribute> {
        let trace = trace.map(Attribute::Trace);
        Vec::from_iter(self.owner.clone().into_iter().chain(trace))
    }

    pub(in crate::handlers) async fn prepare_launch(
        &mut self,
        mut launch: SingleLaunch,
    ) -> Result<Step, ApiError> {
        let sender = self.sender(launch.trace.take());
        let job = self.authorize_launch(self.scoped_job(launch)).await?;
        let pending = Pending::Launch(job.dedup_id());
        Ok(Step::Propose(job.into_command(&sender), pending))
    }

    pub(in crate::handlers) fn finish_launch(
        &mut self,
        dedup_id: Option<&str>,
        outcome: Outcome,
    ) -> Result<Step, ApiError> {
        match outcome {
            Outcome::Job(outcome) => {
                let has_joined = dedup_id.is_some_and(|id| self.app.has_joined(id));
                Ok(Step::Done(Reply::Launched(outcome, has_joined)))
            }
            Outcome::Refused(refusal) => Err(self.rejection(refusal).into()),
            outcome => Err(unexpected(&outcome)),
        }
    }

    /// Renews the leases of repeated launches with `confirm` (S87).
    pub(in crate::handlers) async fn renew_repeated_launches(
        &self,
        replies: &mut [Result<Reply, ApiError>],
    ) {
        let (mut places, mut outcomes) = (Vec::new(), Vec::new());
        for (place, reply) in replies.iter_mut().enumerate() {
            if let Ok(Reply::Launched(outcome, _)) = reply
                && self.app.needs_renewal(outcome)
            {
                places.push(place);
                outcomes.push(outcome);
            }
        }
        if places.is_empty() {
            return;
        }
        let renewed = Box::pin(self.app.renew_repeated(self.deadline, outcomes)).await;
        for (place, is_renewed) in places.into_iter().zip(renewed) {
            if !is_renewed {
                replies[place] = Err(ApiError::unknown());
            }
        }
    }
}
