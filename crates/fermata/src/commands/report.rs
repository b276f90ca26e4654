//! `fermata report`: records a command's progress, value, children, actual cost, throttle or final failure.

use std::ffi::{OsStr, OsString};
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

use clap::ArgGroup;
use fermata_api::live::Progress;
use fermata_api::params::ReportedValue;
use fermata_api::quotas::Throttled;
use fermata_client::Report;
use rustix::process::{Signal, kill_current_process_group};

use crate::config::arguments::as_pool_id;
use crate::config::cost::actual_cost;
use crate::config::definitions::{MIB, read_text};
use crate::config::duration::milliseconds;
use crate::error::CommandError;
use crate::output::logging::warn;
use crate::output::printer::Format;
use crate::process::channel::{Connection, Message};
use crate::process::progress_file::{self, PROGRESS_VARIABLE};
use crate::process::report_file::{self, REPORT_VARIABLE};
use crate::process::spawn_file::{self, SPAWN_VARIABLE};
use crate::text::error_chain;

/// Far more than a value may have, so that the writer of a pipe does not fail on a large one.
const VALUE_FILE_BYTES_MAX: usize = 64 * MIB;
/// Time for the supervisor of a dead worker to kill the job's processes.
const KILL_WAIT: Duration = Duration::from_secs(1);

#[derive(Debug, clap::Args)]
#[command(
    group = ArgGroup::new("report").required(true).multiple(true).args(["progress", "value", "spawn", "cost", "throttled", "no_retry"]),
    override_usage = "fermata report <OPTIONS>",
    after_help = "\
Run this inside a command of `fermata worker` or `fermata exec`. It writes the file named by
FERMATA_REPORT, which is sent with the result when the command exits. It needs no connection or
API key. A later report replaces only the values that it sets.

Unlike the rest, --progress shows while a worker's command runs, within two seconds.

A value is stored if the attempt succeeds. One that is no JSON or exceeds 64 KiB gets a warning and
is not stored, but the exit code is 0 and the rest of the report counts. The job then has a
`value_error`, as it has if this command fails or is killed.

Each --spawn adds children, up to 100,000 in all. They start if the attempt succeeds, and the job
ends when they have all ended. A child has `event`, and optionally `params`, `tenant`, `cost`,
`priority` and `delay_s`. If a line is invalid, or this command fails or is killed, the attempt
fails even if the script exits with 0. A command of `fermata exec` cannot spawn.

After a throttle, the job's quota or windows back off and the job is requeued without using a retry,
whatever its exit code. This happens at most 10 times per job.

Run --no-retry before work that must not run twice. It returns once the cluster has stored it, and
the job is then neither retried nor requeued, even if its worker is killed. If the cluster cannot
store it, the script is killed. Under `fermata exec` it returns at once. A later throttle still
starts its backoff, but the job ends with code 75.

A command can also write the file itself, with up to 1 MiB. The worker then looks for `retry` five
times a second, so the cluster has it a moment later:
  {\"value\": {\"rows\": 12}}
  {\"cost\": {\"tokens\": 900}, \"throttled\": {\"retry_after_s\": 0.35}}
  {\"throttled\": {\"retry_after_s\": 600, \"tenant\": true}, \"retry\": false}

Examples:
  fermata report --progress 3/180
  fermata report --value '{\"rows\": 12}'
  echo '{\"event\": \"sync\", \"params\": {\"id\": 7}}' | fermata report --spawn -
  fermata report --cost tokens=900
  fermata report --throttled 30
  fermata report --throttled 600 --tenant-only
  fermata report --no-retry && ./charge-the-card
  fermata report --no-retry; exit 1"
)]
pub(crate) struct ReportArgs {
    /// How much of the job is done, such as 3/180
    #[arg(long, value_name = "DONE/TOTAL", value_parser = progress_file::parse)]
    progress: Option<Progress>,
    /// The job's value, as JSON of up to 64 KiB; @FILE reads a file
    #[arg(long, value_name = "JSON|@FILE", allow_hyphen_values = true)]
    value: Option<OsString>,
    /// File with one child on each line, as JSON; - reads stdin
    #[arg(long, value_name = "FILE")]
    spawn: Option<PathBuf>,
    /// Actual cost of this attempt in a unit of its quota, or in one of its windows; may be
    /// repeated
    #[arg(long, value_name = "UNIT=N", value_parser = actual_cost)]
    cost: Vec<(String, u64)>,
    /// The attempt was throttled and may be retried after this time, such as 0.35, 1m30s or the
    /// date of a Retry-After header. It is rounded up, and adjusted to between 1s and 32d
    #[arg(long, value_name = "DURATION", value_parser = retry_after)]
    throttled: Option<u64>,
    /// The quota or window that was throttled [default: all of the job's]
    #[arg(long, value_name = "ID", value_parser = as_pool_id, requires = "throttled")]
    window: Option<String>,
    /// Back off only the job's tenant in its quota. Without both, all of the job's windows back off
    #[arg(long, requires = "throttled", conflicts_with = "window")]
    tenant_only: bool,
    /// End the job with this attempt, even if it has retries left or its worker is lost
    #[arg(long)]
    no_retry: bool,
}

/// Parses the times that vendors send, and rounds them up to seconds.
fn retry_after(text: &str) -> Result<u64, &'static str> {
    // A header that was cut from curl's output ends in a carriage return.
    let text = text.trim();
    if let Ok(date) = httpdate::parse_http_date(text) {
        #[expect(
            clippy::disallowed_methods,
            reason = "the vendor names a time of day, and the cluster takes a length"
        )]
        let left = date.duration_since(SystemTime::now()).unwrap_or_default();
        return Ok(left.as_secs_f64().ceil() as u64);
    }
    match text.strip_suffix('s').unwrap_or(text).parse::<f64>() {
        Ok(seconds) if seconds >= 0.0 => Ok(seconds.ceil() as u64),
        _ => milliseconds(text).map(|time_ms| time_ms.div_ceil(1_000)),
    }
}

pub(crate) fn run(args: ReportArgs, format: Format) -> Result<(), CommandError> {
    let path = path_in(REPORT_VARIABLE).ok_or(CommandError::Missing {
        name: REPORT_VARIABLE,
        needed: "run this inside a command of `fermata worker` or `fermata exec`",
    })?;
    // The same script may run under `fermata exec`, where nobody could see its progress.
    if let Some((progress, path)) = args.progress.zip(path_in(PROGRESS_VARIABLE))
        && let Err(error) = progress_file::write(&path, progress)
    {
        warn(format, &format!("the progress is not shown: {error}"));
    }
    let call = Call::new(&path);
    // The worker must expect these before anything can fail.
    if args.spawn.is_some() {
        call.tell(&Message::Spawning);
    }
    let has_value = args.value.is_some();
    if has_value {
        let cause = "a call of `fermata report --value` did not finish".to_owned();
        call.tell(&Message::ValueError(Some(cause)));
    }
    // The cost or throttle counts even if the children are invalid.
    let spawned = args.spawn.map_or(Ok(()), |input| spawn(&input, &path));
    if let Err(error) = &spawned {
        let cause = error_chain(error);
        let is_told = call.tell(&Message::SpawnFailed(cause.clone()));
        if !is_told && matches!(error, CommandError::Unwritable { .. }) {
            call.stop_script(&cause, format);
        }
    }
    let mut report = Report::default();
    match args.value.as_deref().map(read_value) {
        Some(Ok(value)) => report.value = Some(value),
        Some(Err(cause)) => {
            warn(format, &format!("the value is not stored: {cause}"));
            report.value_error = Some(cause);
        }
        None => {}
    }
    report.cost.extend(args.cost);
    report.throttled = args.throttled.map(|retry_after_s| {
        let mut throttled = Throttled::new(retry_after_s);
        throttled.window = args.window;
        throttled.tenant = args.tenant_only;
        throttled
    });
    report.retry = args.no_retry.then_some(false);
    let written = call.write(report, has_value, format);
    if args.no_retry {
        call.decline(format)?;
    }
    written.and(spawned)
}

/// Keeps a script that ignores a usage error from succeeding without its children or value, or running twice.
pub(crate) fn on_usage_error(argv: &[OsString]) {
    let is_report = argv.get(1).is_some_and(|name| name == "report");
    let Some(path) = path_in(REPORT_VARIABLE).filter(|_| is_report) else {
        return;
    };
    let has = |option: &str| {
        let is_option = |word: &str| word.split('=').next() == Some(option);
        argv.iter().any(|word| is_option(&word.to_string_lossy()))
    };
    let call = Call::new(&path);
    let cause = "`fermata report` was called with invalid arguments";
    if has("--spawn") {
        call.tell(&Message::SpawnFailed(cause.to_owned()));
    }
    if has("--value") {
        call.tell(&Message::ValueError(Some(cause.to_owned())));
    }
    if has("--no-retry") {
        // The exit code already says that the call failed.
        let _ = call.decline(Format::Text);
    }
}

/// One run of this command.
struct Call<'a> {
    path: &'a Path,
    /// Absent if neither a worker nor `exec` has chosen the path, as in a test of a script.
    connection: Option<Connection>,
}

impl<'a> Call<'a> {
    fn new(path: &'a Path) -> Self {
        let connection = Connection::of_report(path);
        Self { path, connection }
    }

    /// Returns whether the worker has the message. A sandbox may allow only the files, which then suffice.
    fn tell(&self, message: &Message) -> bool {
        let connection = self.connection.as_ref();
        connection.is_some_and(|it| it.send(message).is_ok())
    }

    /// The connection to a worker, as opposed to `exec`.
    fn worker(&self) -> Option<&Connection> {
        let is_of_job = !report_file::is_of_permit(self.path);
        self.connection.as_ref().filter(|_| is_of_job)
    }

    /// Adds to the file. If that fails, the worker gets all but the value through the channel.
    fn write(
        &self,
        mut report: Report,
        has_value: bool,
        format: Format,
    ) -> Result<(), CommandError> {
        if report == Report::default() {
            return Ok(());
        }
        let Err(source) = report_file::add(self.path, report.clone()) else {
            if has_value {
                self.tell(&Message::ValueError(None));
            }
            return Ok(());
        };
        let path = self.path.to_owned();
        let error = CommandError::Unwritable { path, source };
        let cause = error_chain(&error);
        (report.value, report.value_error) = (None, has_value.then(|| cause.clone()));
        if !self.tell(&Message::Unwritten(report)) {
            self.stop_script(&cause, format);
        } else if !has_value {
            return Ok(());
        }
        Err(error)
    }

    /// Waits until the cluster has stored the decline. A permit is never requeued, so it needs no wait.
    fn decline(&self, format: Format) -> Result<(), CommandError> {
        let declined = self.worker().map_or(Ok(()), Connection::decline);
        let error = CommandError::cannot("reach the worker to store --no-retry");
        let declined = declined.map_err(error);
        declined.inspect_err(|error| self.stop_script(&error_chain(error), format))
    }

    /// Kills a worker's command, and this process, after a failure of which the worker knows nothing.
    /// Without `set -e` the script would go on. It has a session of its own, so nothing else is hit.
    fn stop_script(&self, cause: &str, format: Format) {
        if self.worker().is_none() {
            return;
        }
        warn(format, &format!("killing the job: {cause}"));
        #[expect(
            clippy::disallowed_methods,
            reason = "the supervisor also finds other process groups, and its kill ends the wait"
        )]
        std::thread::sleep(KILL_WAIT);
        let _ = kill_current_process_group(Signal::KILL);
    }
}

fn path_in(variable: &str) -> Option<PathBuf> {
    std::env::var_os(variable)
        .filter(|path| !path.is_empty())
        .map(PathBuf::from)
}

fn read_value(given: &OsStr) -> Result<ReportedValue, String> {
    let given = given.to_str().ok_or("it is not UTF-8")?;
    let json = match given.strip_prefix('@') {
        Some(file) => {
            read_text(Path::new(file), VALUE_FILE_BYTES_MAX).map_err(|it| error_chain(&it))?
        }
        None => given.to_owned(),
    };
    let value: ReportedValue =
        serde_json::from_str(&json).map_err(|error| format!("it is not JSON: {error}"))?;
    value.check().map(|()| value)
}

fn spawn(input: &Path, report: &Path) -> Result<(), CommandError> {
    let read = || {
        if report_file::is_of_permit(report) {
            let cause = "a command of `fermata exec` cannot spawn children, because only a worker's job can";
            return Err(cause.to_owned());
        }
        spawn_file::read_input(input)
    };
    let added = match path_in(SPAWN_VARIABLE) {
        Some(path) => spawn_file::add(&path, read)
            .map_err(|source| CommandError::Unwritable { path, source })?,
        None => read().and(Err(
            "this worker cannot spawn children; upgrade it".to_owned()
        )),
    };
    added.map_err(CommandError::Usage)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn throttle_times_round_up() {
        for (text, seconds) in [
            ("0", 0),
            ("30", 30),
            ("0.35", 1),
            ("1.5s", 2),
            ("20ms", 1),
            ("6m0s", 360),
            ("1e30", u64::MAX),
            (" 30\r", 30),
            ("Sun, 06 Nov 1994 08:49:37 GMT\r", 0),
        ] {
            assert_eq!(retry_after(text), Ok(seconds), "{text}");
        }
        assert!(
            retry_after("Fri, 31 Dec 9999 23:59:59 GMT").is_ok_and(|seconds| seconds > 1 << 37)
        );
        for invalid in ["", "soon", "-1", "NaN"] {
            assert!(retry_after(invalid).is_err(), "{invalid}");
        }
    }
}
