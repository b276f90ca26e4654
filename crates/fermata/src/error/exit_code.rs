//! Maps errors to exit codes.

use std::io;

use fermata_api::problem::ErrorCode;
use fermata_client::worker::WorkerError;
use fermata_client::{AcquireError, ClientError};
use fermata_server::member::ReplicaError;
use fermata_supervisor::Error as SupervisorError;

use super::CommandError;

/// The stable exit codes, as shown by `--help`.
pub(crate) const EXIT_CODES: &str = "\
Exit codes:
  0  success
  1  failure of the awaited job, this node or a local operation; drift in `apply --check`
  2  usage error: invalid argument, setting, file, port or data directory
  3  job, event, quota, worker, pool, override, key or node not found
  4  rejected by the cluster because of a limit, a conflict, a rule or the API key
  5  unavailable: no node could handle the request, or its certificate is not trusted
  6  outcome unknown: a submission with an id is safe to retry; otherwise check first
  7  --timeout expired while waiting for a job or a drain

With 3, 4 and 5, nothing changed except what stdout shows. However, a delete or conditional update
that is retried after a lost response can exit with 3 or 4 although it succeeded, and a job stays
submitted if its key is revoked during --wait.

Given several ids or events, a command tries all of them, reports each failure and exits with the
code of the first. `fermata exec` has its own exit codes; see its help.";

impl CommandError {
    /// One of [`EXIT_CODES`].
    pub(crate) fn exit_code(&self) -> u8 {
        match self {
            Self::Output(source) if source.kind() == io::ErrorKind::BrokenPipe => 0,
            Self::Definition { is_rejection, .. } if *is_rejection => 4,
            Self::Definition { .. }
            | Self::Setting { .. }
            | Self::Missing { .. }
            | Self::Usage(_)
            | Self::Tls(_)
            | Self::Unreadable { .. }
            | Self::Listen { .. }
            | Self::TooFewFiles { .. }
            | Self::NoNodeData { .. }
            | Self::InvalidInput { .. } => 2,
            Self::Replica(error) => replica_exit_code(error),
            Self::Client(error)
            | Self::Item { source: error, .. }
            | Self::RerunGone { source: error }
            | Self::CreditUnknown { source: error, .. }
            | Self::SubmissionUnknown { source: error, .. }
            | Self::SomeNotSubmitted { source: error, .. } => client_exit_code(error),
            Self::Worker(error) => worker_exit_code(error),
            // Shell convention.
            Self::Supervisor(SupervisorError::Exec { source, .. })
                if source.kind() == io::ErrorKind::NotFound =>
            {
                127
            }
            Self::Supervisor(SupervisorError::Exec { .. }) => 126,
            Self::SomeFailed { exit_code, .. } => *exit_code,
            Self::NoQuorum { .. } => 5,
            Self::WouldBeAborted { .. }
            | Self::TakeWithdrawn
            | Self::RerunsRejected { .. }
            | Self::OnlyScriptSteps => 4,
            Self::Permit(error) => permit_exit_code(error),
            Self::PermitLost { .. } => 76,
            Self::BeforeCommand(_) => 125,
            Self::WaitTimedOut { .. } | Self::NotDrained { .. } => 7,
            Self::Http(_)
            | Self::Supervisor(_)
            | Self::Unwritable { .. }
            | Self::System { .. }
            | Self::Output(_)
            | Self::JobFailed { .. }
            | Self::RepeatedFailure { .. }
            | Self::DrainIncomplete { .. }
            | Self::Interrupted
            | Self::Failed(_)
            | Self::Demo(_) => 1,
        }
    }

    /// Maps an error to the exit codes of `fermata exec`, which avoid those that commands commonly
    /// use.
    pub(crate) fn for_exec(self) -> Self {
        let is_told_apart = match &self {
            Self::Permit(error) => !matches!(
                **error,
                AcquireError::Refused(_) | AcquireError::Client(_) | AcquireError::ShutDown
            ),
            Self::PermitLost { .. } | Self::Supervisor(SupervisorError::Exec { .. }) => true,
            other => other.exit_code() == 2,
        };
        if is_told_apart {
            self
        } else {
            Self::BeforeCommand(Box::new(self))
        }
    }
}

fn client_exit_code(error: &ClientError) -> u8 {
    match error {
        ClientError::InvalidUrl { .. } | ClientError::InvalidRequest(_) => 2,
        ClientError::Unauthenticated { .. } | ClientError::Forbidden { .. } => 4,
        ClientError::Unavailable { .. } => 5,
        ClientError::Unknown { .. } => 6,
        other => other.code().map_or(1, refusal_exit_code),
    }
}

/// Follows `sysexits.h` where it has a matching code.
fn permit_exit_code(error: &AcquireError) -> u8 {
    match error {
        AcquireError::Unreachable { .. } => 69,
        AcquireError::NotPermitted(_)
        | AcquireError::Queued(_)
        | AcquireError::TimedOut { .. }
        | AcquireError::Ended(_)
        | AcquireError::GivenUp => 75,
        AcquireError::Refused(problem) => refusal_exit_code(problem.code),
        AcquireError::Client(error) => client_exit_code(error),
        _ => 1,
    }
}

fn worker_exit_code(error: &WorkerError) -> u8 {
    match error {
        // Includes a deleted worker, since deletion is a deliberate decision.
        WorkerError::Refused(_) | WorkerError::Superseded(_) | WorkerError::Denied(_) => 4,
        WorkerError::Invalid(error) => client_exit_code(error),
        _ => 1,
    }
}

fn replica_exit_code(error: &ReplicaError) -> u8 {
    match error {
        ReplicaError::InUse { .. }
        | ReplicaError::Foreign { .. }
        | ReplicaError::Listen { .. }
        | ReplicaError::Invalid { .. } => 2,
        _ => 1,
    }
}

pub(crate) fn refusal_exit_code(code: ErrorCode) -> u8 {
    if code.status() == 404 { 3 } else { 4 }
}
