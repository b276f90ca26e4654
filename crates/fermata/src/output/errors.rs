//! Prints errors as text or JSON.

use std::fmt::Write as _;
use std::io::{self, Write as _};

use clap::error::{ContextKind, ContextValue};
use fermata_api::problem::{ErrorCode, ProblemDetails, RetryWith};
use fermata_client::worker::WorkerError;
use fermata_client::{AcquireError, ClientError};
use serde_json::json;

use super::printer::{Format, Printer, Tone, stderr_is_writable};
use crate::error::CommandError;
use crate::text::{error_chain, error_lines, indented, job_status, printable, printable_json};

fn is_supervised() -> bool {
    ["FERMATA_PERMIT", "FERMATA_JOB"]
        .iter()
        .any(|name| std::env::var_os(name).is_some())
}

impl CommandError {
    /// Prints the error to stderr.
    pub(crate) fn print(&self, format: Format) {
        let render = self.render(Printer::errors(format));
        // If stderr is blocked, the exit code has to suffice.
        if stderr_is_writable() {
            let _ = io::stderr().write_all(render.as_bytes());
        }
    }

    fn render(&self, printer: Printer) -> String {
        match printer.format {
            Format::Json => printable_json(&self.as_json()).into_owned(),
            Format::Text => match self.problem() {
                Some(problem) if !matches!(self, Self::Definition { .. }) => {
                    self.with_problem(&problem, printer)
                }
                _ => {
                    let error = printer.paint(Tone::Bad, "error");
                    let hint = self.access_failure().map(|(_, hint)| hint);
                    let hint = hint
                        .or_else(|| self.full_disk_hint())
                        .map(|hint| format!("  hint    {hint}\n"));
                    let more = hint.unwrap_or_else(|| self.job_description());
                    let message = match self {
                        // It quotes the log of its own process.
                        Self::Demo(_) => error_lines(self),
                        _ => error_chain(self),
                    };
                    format!("{error}: {message}\n{more}")
                }
            },
        }
    }

    /// Raft and sled pass an I/O error on only as text.
    fn full_disk_hint(&self) -> Option<&'static str> {
        let no_space = io::Error::from(rustix::io::Errno::NOSPC).to_string();
        let hint = "grow the volume or delete other files, never those in the data directory; then start again";
        (matches!(self, Self::Replica(_)) && error_chain(self).contains(&no_space)).then_some(hint)
    }

    /// The description of a failed job, usually the tail of its output.
    fn job_description(&self) -> String {
        match self {
            Self::JobFailed { job } => job
                .description
                .as_deref()
                .map_or_else(String::new, indented),
            _ => String::new(),
        }
    }

    /// The `reason` for JSON output and a hint, if the key or a certificate was rejected.
    fn access_failure(&self) -> Option<(&'static str, &'static str)> {
        match self.client_error()? {
            ClientError::Unauthenticated { .. } if is_supervised() => Some((
                "unauthenticated",
                "`fermata exec` and `fermata worker` do not pass on their key; pass a valid one with --api-key-file",
            )),
            ClientError::Unauthenticated { .. } => Some((
                "unauthenticated",
                "set FERMATA_API_KEY to a valid key, or pass --api-key-file, which overrides it",
            )),
            ClientError::Forbidden { .. } => Some((
                "forbidden",
                "`fermata key create --help` describes the roles and rights of keys",
            )),
            error if error.is_tls() && error.to_string().contains("certificate expired") => Some((
                "tls",
                "renew the node's certificate, for example with `fermata certs --renew`",
            )),
            error if error.is_tls() => Some((
                "tls",
                "check --url, and pass the cluster's CA with --ca-cert or FERMATA_CA_CERT",
            )),
            _ => None,
        }
    }

    fn client_error(&self) -> Option<&ClientError> {
        match self {
            Self::Client(source)
            | Self::Item { source, .. }
            | Self::SomeNotSubmitted { source, .. } => Some(source),
            Self::Worker(error) => match &**error {
                WorkerError::Denied(error) => Some(error),
                _ => None,
            },
            Self::Permit(error) => match &**error {
                AcquireError::Client(error) => Some(error),
                _ => None,
            },
            Self::BeforeCommand(error) => error.client_error(),
            _ => None,
        }
    }

    pub(crate) fn problem(&self) -> Option<ProblemDetails> {
        match self {
            Self::InvalidInput { problem, .. } | Self::Definition { problem, .. } => {
                Some(ProblemDetails::clone(problem))
            }
            Self::Client(error) | Self::RerunGone { source: error } => error.problem(),
            Self::Worker(error) => error.problem(),
            Self::Permit(error) => match &**error {
                AcquireError::Refused(problem) => Some(ProblemDetails::clone(problem)),
                _ => None,
            },
            Self::BeforeCommand(error) => error.problem(),
            _ => None,
        }
    }

    fn as_json(&self) -> String {
        let mut error = json!({
            "error": {
                "message": error_chain(self),
                "exit_code": self.exit_code(),
                "problem": self.problem(),
            }
        });
        if let Some((reason, _)) = self.access_failure() {
            error["error"]["reason"] = reason.into();
        }
        format!("{error}\n")
    }

    fn with_problem(&self, problem: &ProblemDetails, printer: Printer) -> String {
        let title = match self {
            Self::InvalidInput { .. } | Self::RerunGone { .. } => self.to_string(),
            // Its title speaks of a path, but it also covers resources without a code, such as keys.
            _ if problem.code == ErrorCode::NotFound => "Not found".to_owned(),
            _ if problem.code == ErrorCode::UnknownPool
                && problem.field.as_deref() == Some("quota") =>
            {
                "Quota not found".to_owned()
            }
            _ => problem.code.title().to_owned(),
        };
        let mut text = format!(
            "{}: {}\n",
            printer.paint(Tone::Bad, "error"),
            printable(&title)
        );
        let mut line = |name: &str, value: &str| {
            // Writing to a string cannot fail.
            let _ = writeln!(text, "  {name:<7} {}", printable(value));
        };
        if problem.detail != title {
            line("detail", &problem.detail);
        }
        if let Some(field) = &problem.field {
            line("field", field);
        }
        line("code", problem.code.as_str());
        if let Some(job) = &problem.job {
            line("job", &format!("{} {}", job.id, job_status(job)));
        }
        if let Some(retry) = retry_advice(problem) {
            line("retry", &retry);
        }
        text
    }
}

/// Prints help or a usage error, without the control characters of an argument that it quotes.
pub(crate) fn print_usage(error: &mut clap::Error) {
    for kind in [
        ContextKind::InvalidArg,
        ContextKind::InvalidSubcommand,
        ContextKind::InvalidValue,
    ] {
        if let Some(ContextValue::String(given)) = error.get(kind)
            && printable(given) != given.as_str()
        {
            let shown = ContextValue::String(printable(given).into_owned());
            error.insert(kind, shown);
            // Tips repeat the argument.
            error.remove(ContextKind::Suggested);
        }
    }
    // A closed pipe while printing help is not an error.
    let _ = error.print();
}

fn retry_advice(problem: &ProblemDetails) -> Option<String> {
    let wait = problem.retry_after_ms.map(|wait_ms| {
        let seconds = wait_ms.div_ceil(1_000);
        format!("in {seconds} s")
    });
    let with = problem.retry_with.map(|with| match with {
        RetryWith::NewId => "with a new id",
    });
    match (with, wait) {
        (Some(with), Some(wait)) => Some(format!("{with}, {wait}")),
        (Some(with), None) => Some(with.to_owned()),
        (None, wait) => wait,
    }
}
