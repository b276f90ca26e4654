//! Sets up logging to stderr, and span export for nodes.
//!
//! A separate thread writes the log. If the reader stalls, lines are dropped, so that a node does
//! not lose leadership and a worker does not lose its jobs.

use std::io::{Write, stderr};

use fermata_server::REQUEST_SPANS_TARGET;
use serde::{Deserialize, Serialize};
use tracing_appender::non_blocking::{NonBlockingBuilder, WorkerGuard};
use tracing_subscriber::field::RecordFields;
use tracing_subscriber::fmt::format::{DefaultFields, FmtSpan, FormatFields, Writer};
use tracing_subscriber::layer::SubscriberExt;
use tracing_subscriber::util::SubscriberInitExt;
use tracing_subscriber::{EnvFilter, Layer};

use super::otlp::Exporter;
use super::printer::{Format, Printer, stderr_is_writable};
use crate::error::CommandError;
use crate::text::{error_chain, printable, printable_json};

/// Raft and its storage log only problems. Rate limit spans (S44) are opt-in. The only error of
/// a heartbeat is that its response came after Raft had stopped. Raft also returns the errors of
/// membership changes, which are retried, and the log those of a damaged file, which may be repaired.
const FILTER_DEFAULT: &str = "info,fermata::rate_limit=off,openraft=error,openraft::core::heartbeat=off,openraft::raft::api::management=off,chunked_wal=error,chunked_wal::chunk=off,raft_log=warn";

/// The default for processes that share stderr with a user's command.
const FILTER_QUIET: &str = "warn";

/// Lines beyond this backlog are dropped.
const WAITING_LINES_MAX: usize = 10_000;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, clap::ValueEnum, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum LogFormat {
    // No doc comments: clap would switch to its long help layout.
    #[default]
    Text,
    Json,
}

#[derive(Clone, Debug, Default, clap::Args)]
pub(crate) struct LogArgs {
    /// Log level or per-module filter, such as `info,fermata_replica=debug` [default: RUST_LOG, or
    /// `info` without Raft internals; `warn` for exec]
    #[arg(long, help_heading = "Log", env = "FERMATA_LOG", value_name = "FILTER")]
    pub(crate) log: Option<String>,
    /// Log format; json writes one object per line
    #[arg(
        long,
        help_heading = "Log",
        env = "FERMATA_LOG_FORMAT",
        value_enum,
        value_name = "FORMAT"
    )]
    pub(crate) log_format: Option<LogFormat>,
}

impl LogArgs {
    pub(crate) fn filter(&self) -> String {
        self.filter_or(FILTER_DEFAULT)
    }

    fn filter_or(&self, default: &str) -> String {
        let from_environment = || std::env::var("RUST_LOG").ok().filter(|log| !log.is_empty());
        self.log
            .clone()
            .or_else(from_environment)
            .unwrap_or_else(|| default.to_owned())
    }

    /// Starts logging until the guard is dropped. Call it only once.
    pub(crate) fn start(&self) -> Result<Log, CommandError> {
        start(self.filter(), self.log_format, None)
    }

    /// Like [`LogArgs::start`], and exports spans if the `OTEL_*` variables ask for it.
    pub(crate) fn start_for_node(&self) -> Result<Log, CommandError> {
        let mut warnings = Vec::new();
        let log = match Exporter::from_environment(&mut warnings) {
            Ok(exporter) => start(self.filter(), self.log_format, exporter),
            // Platforms set these variables for all processes, so they must not stop a node.
            Err(error) => self.start().inspect(|_| {
                tracing::error!(error = error_chain(&error), "span export is off");
            }),
        }?;
        for warning in warnings {
            tracing::warn!("{warning}");
        }
        Ok(log)
    }

    /// Like [`LogArgs::start`], but defaults to warnings and errors.
    pub(crate) fn start_quietly(&self) -> Result<Log, CommandError> {
        start(self.filter_or(FILTER_QUIET), self.log_format, None)
    }
}

/// Logs only the client's warnings about unknown response data, for commands without a log.
pub(crate) fn start_response_warnings(format: Format) -> Result<Log, CommandError> {
    let format = matches!(format, Format::Json).then_some(LogFormat::Json);
    start("fermata_client::response=warn".to_owned(), format, None)
}

/// Prints a warning to stderr, whatever the log filter is.
pub(crate) fn warn(format: Format, message: &str) {
    let line = match format {
        Format::Json => {
            printable_json(&serde_json::json!({ "warning": message }).to_string()).into_owned()
        }
        Format::Text => format!("warning: {}", printable(message)),
    };
    if stderr_is_writable() {
        let _ = writeln!(stderr(), "{line}");
    }
}

/// Flushes the spans, then the log for up to a second, when dropped.
#[derive(Debug)]
#[must_use = "logging stops when this is dropped"]
pub(crate) struct Log {
    exporter: Option<Exporter>,
    writer: Option<WorkerGuard>,
}

impl Drop for Log {
    fn drop(&mut self) {
        drop(self.exporter.take());
        if !stderr_is_writable() {
            // Skip the flush, which would time out and report that on stdout.
            std::mem::forget(self.writer.take());
        }
    }
}

/// Keeps the message and fields of a text log on one line, without control characters.
struct PrintableFields;

impl<'writer> FormatFields<'writer> for PrintableFields {
    fn format_fields<R: RecordFields>(
        &self,
        mut writer: Writer<'writer>,
        fields: R,
    ) -> std::fmt::Result {
        let mut text = String::new();
        DefaultFields::new().format_fields(Writer::new(&mut text), fields)?;
        writer.write_str(&printable(&text))
    }
}

/// Escapes the control characters that remain in a JSON log. Each write is a whole line.
struct EscapedStderr;

impl Write for EscapedStderr {
    fn write(&mut self, line: &[u8]) -> std::io::Result<usize> {
        stderr().write_all(printable_json(&String::from_utf8_lossy(line)).as_bytes())?;
        Ok(line.len())
    }

    fn flush(&mut self) -> std::io::Result<()> {
        stderr().flush()
    }
}

fn start(
    filter: String,
    format: Option<LogFormat>,
    exporter: Option<Exporter>,
) -> Result<Log, CommandError> {
    // Request spans are for export only. The debug log has its own line for each request.
    let level = if filter.is_empty() { "error" } else { &filter };
    let directives = format!("{REQUEST_SPANS_TARGET}=off,{level}");
    let parsed = EnvFilter::try_new(directives).map_err(|error| CommandError::Setting {
        name: "--log",
        given: filter,
        allowed: format!("expected a filter such as info,fermata_replica=debug: {error}"),
    })?;
    let (writer, guard) = NonBlockingBuilder::default()
        .buffered_lines_limit(WAITING_LINES_MAX)
        .thread_name("log")
        .finish(EscapedStderr);
    let log = tracing_subscriber::fmt::layer()
        .with_span_events(FmtSpan::CLOSE)
        // Reporting a failed write to stderr on stderr would panic.
        .log_internal_errors(false)
        .with_ansi(Printer::errors(Format::Text).has_colours())
        .with_writer(writer);
    let log = match format.unwrap_or_default() {
        LogFormat::Text => log.fmt_fields(PrintableFields).boxed(),
        LogFormat::Json => log.json().boxed(),
    };
    let registry = tracing_subscriber::registry();
    match &exporter {
        Some(exporter) => registry
            .with(log.with_filter(parsed))
            .with(exporter.layer())
            .init(),
        // A global filter is cheaper than one per layer.
        None => registry.with(log).with(parsed).init(),
    }
    Ok(Log {
        exporter,
        writer: Some(guard),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn logged_text_stays_on_one_line() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let log = tracing_subscriber::fmt::layer()
            .with_ansi(false)
            .with_writer(file.reopen().unwrap())
            .fmt_fields(PrintableFields);
        let text = "a\nb\r\u{202e}";
        tracing::subscriber::with_default(tracing_subscriber::registry().with(log), || {
            tracing::warn_span!("span", %text).in_scope(|| tracing::warn!(%text, "{text}"));
        });
        let log = std::fs::read_to_string(file.path()).unwrap();
        assert_eq!(log.matches("a\\nb\u{fffd}\u{fffd}").count(), 3, "{log}");
    }
}
