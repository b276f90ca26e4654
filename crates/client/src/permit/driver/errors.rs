//! Chooses the error that ends a wait.

use std::time::Duration;

use fermata_api::problem::{ErrorCode, ProblemDetails};

use super::PermitDriver;
use crate::error::ClientError;
use crate::permit::AcquireError;
use crate::permit::caller::Caller;
use crate::permit::machine::State;
use crate::permit::orders::Failure;

impl PermitDriver {
    pub(super) fn error_of(&mut self, failure: Failure) -> AcquireError {
        match (failure, self.error.take(), &self.job) {
            _ if self.requests.client.is_orphaned() => self.not_found(),
            (Failure::Error, Some(error), _) if self.outage.is_outage(&error) => {
                self.unreachable(Some(error))
            }
            (Failure::Error, Some(error), _) => error
                .into_problem()
                .map_or_else(AcquireError::Client, AcquireError::refused),
            (_, _, Some(job)) if job.state.is_final() || job.cancel => {
                AcquireError::Ended(job.clone())
            }
            _ => self.not_found(),
        }
    }

    pub(super) async fn timeout_error(&mut self) -> AcquireError {
        if !self.outage.is_reachable() {
            let cause = self.outage.take_failure();
            return self.unreachable(cause);
        }
        let why = self.requests.why().await;
        let has_queued = self.options.gives_up_queued && self.machine.state() == State::Queued;
        match self.options.wait {
            Some(wait) if !has_queued => AcquireError::TimedOut { wait, why },
            _ => AcquireError::Queued(why),
        }
    }

    fn unreachable(&self, cause: Option<ClientError>) -> AcquireError {
        let waited = match &self.caller {
            Caller::Waiting(waiter) => waiter.since.elapsed(),
            _ => Duration::ZERO,
        };
        AcquireError::Unreachable { waited, cause }
    }

    fn not_found(&self) -> AcquireError {
        let detail = format!("job \"{}\" not found", self.requests.id);
        AcquireError::Refused(Box::new(ProblemDetails::new(ErrorCode::UnknownJob, detail)))
    }
}
