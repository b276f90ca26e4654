//! Whether one job could start, if no other job were waiting (S12).
//!
//! A *gate* is a condition for starting. A job's *own* gates are its event's, its tenant's slot and rates, its pool's
//! slot, and the rates of its pool or quota. Its *shared* gates are its buckets and then a worker. They
//! are checked in that order. A quota's ancestors add their tenant's gates to the tenant's, and the rest
//! after the quota's own.

mod applicant;
mod checks;
mod costs;
mod events;
mod levels;
mod loans;
mod needs;
mod paces;
mod queues;
mod rates;
mod room;
mod slots;
mod workers;

use alloc::sync::Arc;

use crate::model::format::Features;
use crate::model::job::{Job, State, WorkerNumber};
use crate::model::outcome::JobStatus;
use crate::model::time::Instant;
use crate::parts::definitions::Definitions;
use crate::parts::fleet::Fleet;
use crate::parts::jobs::Jobs;
use crate::parts::ledger::Ledger;
use crate::parts::windows::Windows;
use crate::schema::header::Header;

pub(crate) use applicant::Applicant;
pub(crate) use checks::Blocked;
pub(crate) use costs::{check_names, unknown_window};
pub(crate) use levels::Level;
pub(crate) use needs::{JobWindow, Need};

/// A read-only view of the parts that decide a gate. It has no state of its own.
#[derive(Clone, Copy)]
pub(crate) struct Gates<'a> {
    pub(crate) header: &'a Header,
    pub(crate) definitions: &'a Definitions,
    pub(crate) fleet: &'a Fleet,
    pub(crate) jobs: &'a Jobs,
    pub(crate) ledger: &'a Ledger,
    pub(crate) windows: &'a Windows,
}

impl Gates<'_> {
    pub(crate) fn now(self) -> Instant {
        self.header.now()
    }

    pub(crate) fn features(self) -> Features {
        self.header.features()
    }

    pub(crate) fn status_of(self, job: &Job) -> JobStatus {
        let worker_id = |number: Option<WorkerNumber>| {
            number
                .and_then(|it| self.fleet.get(it))
                .map(|worker| Arc::clone(&worker.definition.id))
        };
        match &job.state {
            State::Delayed { .. } => JobStatus::Delayed,
            State::Queued => JobStatus::Queued,
            State::Starting(attempt) => JobStatus::Starting {
                attempt: job.attempt,
                worker: worker_id(attempt.worker),
            },
            State::Active(attempt) => JobStatus::Active {
                attempt: job.attempt,
                worker: worker_id(attempt.worker),
            },
            State::AwaitsChildren(_) => JobStatus::Active {
                attempt: job.attempt,
                worker: None,
            },
            State::Ended(end) => match end.result {
                Ok(code) => JobStatus::Complete { code },
                Err(reason) => JobStatus::Aborted { reason },
            },
        }
    }
}
