//! Errors from acquiring a permit.

use std::time::Duration;

use fermata_api::jobs::{Job, JobState};
use fermata_api::pools::Override;
use fermata_api::problem::{ErrorCode, ProblemDetails};
use fermata_api::why::{Explanation, GateDetail};
use thiserror::Error;

use crate::error::ClientError;

/// Why a permit was not acquired. No start is counted, unless it was confirmed just as the wait
/// ended.
#[derive(Debug, Error)]
#[non_exhaustive]
pub enum AcquireError {
    /// A limit rejected the job and does not allow waiting (S16), or its queue timeout passed (S88).
    #[error("not permitted: {0}")]
    NotPermitted(Box<ProblemDetails>),
    /// It would have had to wait ([`crate::PermitBuilder::fail_if_queued`]).
    #[error("not permitted immediately{}", waits_for("it would wait", .0.as_deref()))]
    Queued(
        /// What blocked the job, if the cluster reported it in time.
        Option<Box<Explanation>>,
    ),
    /// The wait timed out.
    #[error("not permitted within {wait:?}{}", waits_for("it waited", why.as_deref()))]
    TimedOut {
        /// The configured wait.
        wait: Duration,
        /// What blocked the job, if the cluster reported it in time.
        why: Option<Box<Explanation>>,
    },
    /// The cluster was unreachable for the client's deadline or until the wait ended.
    #[error("the cluster could not be reached for {waited:.1?}{}", last(cause.as_ref()))]
    Unreachable {
        /// The time spent trying.
        waited: Duration,
        /// The last error, or `None` if the request was still in flight.
        cause: Option<ClientError>,
    },
    /// The job ended while waiting, for example by cancellation, or the request's id belongs to a
    /// job that had already ended.
    #[error("no permit: job \"{}\" {}", .0.id, ended(.0))]
    Ended(Box<Job>),
    /// The request is invalid or refers to something that does not exist.
    #[error("{0}")]
    Refused(Box<ProblemDetails>),
    /// The request cannot be sent, the response cannot be decoded, the API key was rejected, or the
    /// cluster's certificates cannot be verified.
    #[error(transparent)]
    Client(ClientError),
    /// The caller cancelled the wait.
    #[error("the wait was cancelled")]
    GivenUp,
    /// The runtime shut down during the wait.
    #[error("the runtime was shut down")]
    ShutDown,
}

pub(crate) fn last(error: Option<&ClientError>) -> String {
    let cause = error.and_then(ClientError::cause);
    cause.map_or_else(String::new, |cause| format!("; last error: {cause}"))
}

/// Describes the first blocking gate and the queue position.
pub(crate) fn waits_for(it_waits: &str, why: Option<&Explanation>) -> String {
    let Some(why) = why else {
        return String::new();
    };
    let pool = why.pool.as_deref().unwrap_or("its pool");
    if let Some(cause) = why.cause.as_ref().filter(|it| it.code == "pause") {
        return format!(": {it_waits} because {}", cause.message);
    }
    let gate = why.gates.iter().find(|gate| !gate.open);
    let gate = gate.map(|gate| match &gate.what {
        GateDetail::Slot {
            running,
            amount,
            r#override,
            ..
        } => {
            let amount = amount.map_or_else(String::new, |amount| format!(" of {amount}"));
            let overridden = overridden(r#override.as_ref());
            let whose = if gate.tenant.is_some() {
                " of its tenant"
            } else {
                ""
            };
            let event = gate.event.as_ref().map(|it| format!("event {it}"));
            let pool = event.as_deref().unwrap_or(pool);
            format!("for a slot{whose} in {pool} ({running}{amount} running){overridden}")
        }
        // Only a backoff gives a rate gate to a job without a rate.
        GateDetail::Rate {
            id,
            max: 0,
            r#override: None,
            ..
        } => format!("for the backoff of {id}"),
        GateDetail::Rate {
            id,
            max,
            r#override,
            ..
        } => {
            let overridden = overridden(r#override.as_ref());
            let unit = gate
                .unit
                .as_ref()
                .map_or_else(String::new, |unit| format!(" {unit}"));
            format!("for the rate limit of {id} ({max}{unit} per window){overridden}")
        }
        GateDetail::Server { .. } => "for a server".to_owned(),
        _ => format!("for a limit of {pool}"),
    });
    let ahead = why.position.filter(|position| *position > 0);
    let ahead = ahead.map(|ahead| format!("with {ahead} ahead in the queue of {pool}"));
    let parts: Vec<_> = [gate, ahead].into_iter().flatten().collect();
    match parts.is_empty() {
        true => String::new(),
        false => format!(": {it_waits} {}", parts.join(", ")),
    }
}

/// Mentions an override, since an operator may have blocked the gate.
fn overridden(it: Option<&Override>) -> String {
    it.map_or_else(String::new, |it| format!(", overridden {}", it.standing()))
}

/// Describes how the job ended, using the API's reason codes.
pub(crate) fn ended(job: &Job) -> String {
    let reason = job.reason.map(serde_json::to_value);
    match (reason, job.code) {
        (Some(Ok(serde_json::Value::String(reason))), _) => format!("was aborted: {reason}"),
        // The description names a reason that this version does not know.
        _ if job.state == JobState::Aborted => {
            format!(
                "was aborted: {}",
                job.description.as_deref().unwrap_or("unknown reason")
            )
        }
        (_, Some(code)) => format!("has already ended with code {code}"),
        _ => "has already ended".to_owned(),
    }
}

impl AcquireError {
    /// Classifies a rejected submission.
    pub(super) fn refused(problem: Box<ProblemDetails>) -> Self {
        match problem.code {
            ErrorCode::RateLimited
            | ErrorCode::ConcurrencyLimited
            | ErrorCode::QueueFull
            | ErrorCode::ClusterFull => Self::NotPermitted(problem),
            _ => Self::Refused(problem),
        }
    }
}
