//! Prints errors as text or JSON.

use std::fmt::Write as _;
use std::io::{self, Write as _};

use fermata_api::problem::{Problem, RetryWith};
use fermata_client::worker::WorkerError;
use fermata_client::{ClientError, PermitError};
use serde_json::json;

use super::printer::{Format, Printer, Tone, stderr_is_writable};
use crate::error::CommandError;
use crate::text::{error_chain, indented, job_status, printable};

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
            Format::Json => self.as_json(),
            Format::Text => match self.problem() {
                Some(problem) => self.with_problem(problem, printer),
                None => {
                    let error = printer.paint(Tone::Bad, "error");
                    format!("{error}: {}\n{}", error_chain(self), self.job_description())
                }
            },
        }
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

    fn problem(&self) -> Option<&Problem> {
        match self {
            Self::InvalidInput { problem, .. } => Some(problem),
            Self::Client(error) => match &**error {
                ClientError::Refused(problem) => Some(problem),
                _ => None,
            },
            Self::Worker(error) => match &**error {
                WorkerError::Refused(problem) | WorkerError::Superseded(problem) => Some(problem),
                _ => None,
            },
            Self::Permit(error) => match &**error {
                PermitError::Refused(problem) => Some(problem),
                _ => None,
            },
            Self::BeforeCommand(error) => error.problem(),
            _ => None,
        }
    }

    fn as_json(&self) -> String {
        let error = json!({
            "error": {
                "message": error_chain(self),
                "exit_code": self.exit_code(),
                "problem": self.problem(),
            }
        });
        format!("{error}\n")
    }

    fn with_problem(&self, problem: &Problem, printer: Printer) -> String {
        let title = match self {
            Self::InvalidInput { .. } => self.to_string(),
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

fn retry_advice(problem: &Problem) -> Option<String> {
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
