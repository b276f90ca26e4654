//! The error type of all subcommands.

pub(crate) mod exit_code;

use std::error::Error;
use std::io;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};

use fermata_api::jobs::{AbortReason, Job, JobState};
use fermata_api::problem::ProblemDetails;
use fermata_api::servers::Server;
use fermata_client::worker::WorkerError;
use fermata_client::{AcquireError, ClientError};
use fermata_server::ServeError;
use fermata_server::member::ReplicaError;
use tokio::task::JoinError;

use crate::text::{job_status, json_name};

#[derive(Debug, thiserror::Error)]
pub(crate) enum CommandError {
    #[error("invalid {name}: got {given:?}, {allowed}")]
    Setting {
        /// The name as written on the command line.
        name: &'static str,
        given: String,
        allowed: String,
    },
    #[error("{name} is required: {needed}")]
    Missing {
        name: &'static str,
        needed: &'static str,
    },
    /// A usage error whose input must not be quoted, or that has no single setting to name.
    #[error("{0}")]
    Usage(String),
    #[error(transparent)]
    Tls(#[from] fermata_tls::TlsError),
    #[error("cannot read {}", path.display())]
    Unreadable { path: PathBuf, source: io::Error },
    #[error("invalid input in {place}")]
    InvalidInput {
        /// The file or argument, and the position in it.
        place: String,
        problem: Box<ProblemDetails>,
    },
    #[error("{}", one_line(place, problem))]
    Definition {
        /// The file and line.
        place: String,
        problem: Box<ProblemDetails>,
        /// Whether the file is well-formed, but breaks a rule of the cluster.
        is_rejection: bool,
    },
    #[error("cannot write {}", path.display())]
    Unwritable { path: PathBuf, source: io::Error },
    #[error("cannot {action}")]
    System {
        action: &'static str,
        source: io::Error,
    },
    /// Writing to stdout failed. A closed pipe still exits with 0.
    #[error("cannot write output")]
    Output(#[source] io::Error),
    #[error(transparent)]
    Client(Box<ClientError>),
    /// A request for one of several items got no response.
    #[error("{one}")]
    Item {
        /// The item's kind and id.
        one: String,
        source: Box<ClientError>,
    },
    #[error("job {id} may or may not have been submitted; retry with --id {id}")]
    SubmissionUnknown {
        id: String,
        source: Box<ClientError>,
    },
    #[error(
        "some of the jobs {id}-1 to {id}-{count} may not have been submitted; retry with --id \
         {id}, which creates no duplicates"
    )]
    SomeNotSubmitted {
        /// The common prefix of the job ids.
        id: String,
        count: u32,
        source: Box<ClientError>,
    },
    #[error("the credit may or may not have been added; retry with --id {id}")]
    CreditUnknown {
        id: String,
        source: Box<ClientError>,
    },
    #[error("cannot listen for clients on {address}")]
    Listen {
        address: SocketAddr,
        source: io::Error,
    },
    #[error("the open file limit is {allowed}, but a node needs {needed}: raise `ulimit -n`")]
    TooFewFiles { allowed: usize, needed: usize },
    #[error(transparent)]
    Replica(Box<ReplicaError>),
    #[error("{} contains no node data: use --bootstrap to create a cluster or --join to join one", directory.display())]
    NoNodeData { directory: PathBuf },
    #[error(transparent)]
    Http(#[from] ServeError),
    #[error(transparent)]
    Worker(Box<WorkerError>),
    #[error(
        "worker {} is not drained after {timeout_s} s (unfinished jobs: {}, {})",
        worker.id,
        worker.starting + worker.active,
        if worker.online { "online" } else { "offline" }
    )]
    NotDrained { worker: Box<Server>, timeout_s: u64 },
    #[error(
        "the worker exited before draining (jobs stopped and not requeued: {stopped}, results not \
         reported: {unreported})"
    )]
    DrainIncomplete { stopped: usize, unreported: usize },
    #[error("job {} {}", job.id, job_status(job))]
    JobFailed { job: Box<Job> },
    #[error("nothing was submitted, because job {id} exists and {status}; {advice}")]
    RepeatedFailure {
        id: String,
        status: String,
        advice: String,
    },
    #[error("job {id} is still {} after {timeout_s} s", json_name(state))]
    WaitTimedOut {
        id: String,
        state: JobState,
        timeout_s: u64,
    },
    #[error(transparent)]
    Supervisor(#[from] fermata_supervisor::Error),
    #[error(transparent)]
    Permit(Box<AcquireError>),
    #[error("the permit was lost; the command {}", if *has_run { "was stopped" } else { "did not run" })]
    PermitLost { has_run: bool },
    /// `fermata exec` failed before it could run the command.
    #[error(transparent)]
    BeforeCommand(Box<CommandError>),
    /// The individual failures have already been printed.
    #[error("{failed} of {all} failed")]
    SomeFailed {
        failed: usize,
        all: usize,
        /// Exit code of the first failure.
        exit_code: u8,
    },
    /// The result of a dry run.
    #[error("the job would be aborted: {}", reason.as_ref().map_or_else(|| "unknown reason".to_owned(), json_name))]
    WouldBeAborted {
        /// Absent if this version does not know the reason.
        reason: Option<AbortReason>,
    },
    #[error(
        "there was no room for {jobs} of the reruns; run the command again later, or add --wait"
    )]
    RerunsRejected { jobs: u64 },
    #[error(
        "nothing was rerun, because the steps belong to workflows that a script drove; run the script again"
    )]
    OnlyScriptSteps,
    /// The title of its code, `final`, says only that the job has ended.
    #[error("The job was already rerun")]
    RerunGone { source: Box<ClientError> },
    #[error("interrupted: the take was withdrawn, and nothing was charged")]
    TakeWithdrawn,
    #[error("node {node} reports no quorum")]
    NoQuorum { node: u64 },
    #[error("shutdown forced by another signal")]
    Interrupted,
    #[error(transparent)]
    Demo(Box<dyn Error + Send + Sync>),
    #[error(transparent)]
    Failed(Box<dyn Error + Send + Sync>),
}

fn one_line(place: &str, problem: &ProblemDetails) -> String {
    const LINE_BYTES_MAX: usize = 4_096;
    let (detail, code) = (&problem.detail, problem.code.as_str());
    let line = match &problem.field {
        Some(field) if !detail.contains(field) => format!("{place}: {field}: {detail}"),
        _ => format!("{place}: {detail}"),
    };
    let line = fermata_api::excerpt::sanitize(&line, LINE_BYTES_MAX);
    format!("{line} (code {code})")
}

impl CommandError {
    /// Adds context to an I/O error: `map_err(CommandError::cannot("start the command"))`.
    pub(crate) fn cannot(action: &'static str) -> impl FnOnce(io::Error) -> Self {
        move |source| Self::System { action, source }
    }

    /// Reports invalid TOML without quoting the line, which may hold a secret.
    pub(crate) fn toml(path: &Path, text: &str, mut error: toml::de::Error) -> Self {
        error.set_input(None);
        let before = text.bytes().take(error.span().map_or(0, |span| span.start));
        let line = 1 + before.filter(|&byte| byte == b'\n').count();
        let (path, reason) = (path.display(), error.to_string().trim().replace('\n', " "));
        Self::Usage(format!("cannot parse {path}: line {line}: {reason}"))
    }

    /// Summarizes a batch, given the exit codes of its failures.
    pub(crate) fn some_failed(exit_codes: &[u8], all: usize) -> Result<(), Self> {
        exit_codes.first().map_or(Ok(()), |first| {
            Err(Self::SomeFailed {
                failed: exit_codes.len(),
                all,
                exit_code: *first,
            })
        })
    }

    /// Makes sure that the error names the item that it is about.
    pub(crate) fn for_item(what: &str, id: &str, error: ClientError) -> Self {
        match error.into_problem() {
            Ok(mut problem) => {
                if !problem.detail.contains(id) {
                    problem.detail = format!("{what} {id}: {}", problem.detail);
                }
                ClientError::from(problem).into()
            }
            Err(error) => Self::Item {
                one: format!("{what} {id}"),
                source: Box::new(error),
            },
        }
    }

    pub(crate) fn replica(error: ReplicaError) -> Self {
        match error {
            ReplicaError::NothingThere { directory } => Self::NoNodeData { directory },
            other => Self::Replica(Box::new(other)),
        }
    }

    /// Converts an unexpected exit of the HTTP server.
    pub(crate) fn http(served: Result<Result<(), ServeError>, JoinError>) -> Self {
        match served {
            Ok(Ok(())) => Self::System {
                action: "serve clients",
                source: io::ErrorKind::ConnectionAborted.into(),
            },
            Ok(Err(error)) => error.into(),
            Err(error) => Self::System {
                action: "serve clients",
                source: error.into(),
            },
        }
    }
}

impl From<ClientError> for CommandError {
    fn from(error: ClientError) -> Self {
        Self::Client(Box::new(error))
    }
}

impl From<AcquireError> for CommandError {
    fn from(error: AcquireError) -> Self {
        Self::Permit(Box::new(error))
    }
}

impl From<WorkerError> for CommandError {
    fn from(error: WorkerError) -> Self {
        Self::Worker(Box::new(error))
    }
}
