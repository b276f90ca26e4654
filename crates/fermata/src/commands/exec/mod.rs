//! `fermata exec`: acquires a permit, runs a command and releases the permit.
//!
//! [`fermata_client::permit`] handles the permit. If it is lost, the command must stop before the
//! slot can be reassigned. Normally [`command`] does that. If this process is suspended or killed,
//! the watchdog and reaper of [`fermata_supervisor`] do, and the kernel kills the command if its
//! reaper dies.

mod command;
mod limits;

use std::ffi::OsString;
use std::process::ExitCode;
use std::time::Duration;

use fermata_api::bounds::{DURATION_S_MAX, PARAMS_BYTES_MAX};
use fermata_api::jobs::{JobState, JobView, Priority};
use fermata_api::params::Params;
use fermata_client::{Client, LaunchRequest, Permit, PermitError, PermitOptions};
use fermata_supervisor::{CODE_NOT_RUN, ForwardedSignals, check_executable, shell_code};
use rustix::process::Signal;
use serde_json::json;
use tokio::time::{sleep, timeout};
use tracing::{info, warn};

use crate::config::arguments::priority;
use crate::config::duration::seconds;
use crate::config::grace::GraceArgs;
use crate::config::remote::RemoteArgs;
use crate::config::trace::with_inherited_trace;
use crate::error::CommandError;
use crate::output::logging::LogArgs;
use crate::process::open_files::check_available;
use crate::process::runtime::block_on;
use command::{Exit, Running};
use limits::LimitArgs;

/// Timeout for reporting the result after the permit was lost.
const LOST_REPORT_TIMEOUT: Duration = Duration::from_secs(1);
/// Timeout for reporting the result after a signal.
const INTERRUPTED_REPORT_TIMEOUT: Duration = Duration::from_secs(3);
/// Limit on the command name recorded in the job's parameters.
const PROGRAM_BYTES_MAX: usize = 256;
const _: () = assert!(PROGRAM_BYTES_MAX < PARAMS_BYTES_MAX);

const HELP: &str = "\
All users of a key share one pool, on any machine: other `fermata exec` commands, and jobs whose job
limit has the key as its `cap_key`. Use the same limits everywhere. If they differ, each command is
checked against its own --max and against the --rate of the command that opened the window, and the
job's log shows a warning.

The command inherits stdin, stdout and stderr. fermata itself writes only warnings and errors to
stderr; use `--log info` for more.

Environment of the command:
  FERMATA_PERMIT        the permit's job id, as in `fermata job list` and `fermata job show`
  FERMATA_PERMIT_INDEX  the position among all starts, as LOG.ORDINAL. Compare it as a pair of
                        integers: 7.9 < 7.10 < 8.0
  FERMATA_API_KEY and fermata's other credential variables are removed.

Signals:
  SIGTERM, SIGINT and SIGHUP are forwarded to the command and all its descendants, even those that
  left its process group (timeout, setsid). A second signal kills them. SIGQUIT, SIGUSR1 and SIGUSR2
  are forwarded to the command only.

  When the command exits, remaining descendants are killed immediately, or after --grace-s if they
  were signalled to terminate. The slot is then released. Processes of other users (sudo) and
  processes started by a service (containers) cannot be killed and may outlive the permit.

  If stdin is a terminal, the command stays in the terminal's process group: Ctrl-C and Ctrl-Z work
  as usual, and SIGINT sent to `fermata exec` counts as Ctrl-C. Otherwise the command has no
  controlling terminal, and password prompts fail.

Waiting and failures:
  limit reached        Waits in the queue for up to --wait, or exits with 75 if --skip is set. If
                       interrupted, it leaves the queue.
  cluster unreachable  Before the command starts, --if-unreachable applies. `wait` retries for up to
                       --wait (default: forever), then exits with 69. `refuse` exits with 69 after
                       --deadline-s. `run` runs the command without a permit or limit. While queued,
                       detection can take up to 10 s longer.
  renewal fails        The command gets SIGTERM after at least two thirds of the lease, and SIGKILL
                       after --grace-s, at the latest about a second before the lease expires.
  lease expired        The command is killed immediately.
  job cancelled        The command gets SIGTERM within a third of --lease-s after `fermata job
                       cancel`, and SIGKILL after --grace-s.
  exec gets SIGKILL    The command is killed too, and the slot is released when the lease expires.
                       If `keep-command` is killed at the same time, descendants keep running.
  exec gets SIGSTOP    The command is killed before the lease expires or, if everything was
                       suspended, when it resumes. If the helper processes are suspended but the
                       command is not (`pkill -STOP -f fermata`), nothing kills it.
  result not reported  Exits with the command's code, and the slot is released when the lease
                       expires. After a signal, reporting is limited to 3 s.

Exit codes (otherwise the command's own):
  2      usage error
  69     cluster unreachable (--if-unreachable); the command did not run
  75     no permit: limit reached (--skip), timeout (--wait), queue full or job cancelled; the
         command did not run
  76     permit lost; the command was stopped or did not run
  125    other failure, such as a rejected limit, API key or certificate; the command did not run
  126    command not executable (checked before a permit is requested)
  127    command or script interpreter not found (checked before a permit is requested)
  128+N  signal N terminated the command, or interrupted the wait so that it did not run

Examples:
  fermata exec --key salesforce --max 5 --rate 100/60 -- ./sync.sh
  fermata exec --key nightly --max 1 --skip -- ./report.sh   # skip if already running
  fermata exec --key api --rate 10/1s --style sliding --wait 10m -- ./call.sh
  */5 * * * *  fermata exec --url http://n1:7400,http://n2:7400 --key crm --max 2 --wait 4m -- sync";

#[derive(Debug, clap::Args)]
#[command(
    after_help = HELP,
    group(clap::ArgGroup::new("limit").args(["max", "rate"]).required(true).multiple(true)),
)]
pub(crate) struct ExecArgs {
    #[command(flatten)]
    limits: LimitArgs,
    /// Maximum time to wait for a permit, such as 90s, 10m or 2h [default: no limit]
    #[arg(long, value_name = "DURATION", value_parser = seconds(1..=DURATION_S_MAX))]
    wait: Option<u64>,
    /// Do not wait: run now, or exit with 75
    #[arg(long, conflicts_with_all = ["wait", "queue"])]
    skip: bool,
    /// Action if no node handles the request within --deadline-s: retry for up to --wait, refuse to
    /// run (exit code 69), or run without a permit. --skip disables retrying
    #[arg(long, value_enum, value_name = "ACTION", default_value_t)]
    if_unreachable: IfUnreachable,
    /// Queue priority from -100 to 100; higher starts first
    #[arg(long, value_name = "NUMBER", allow_negative_numbers = true, value_parser = priority)]
    priority: Option<Priority>,
    /// Lease duration of the permit, renewed three times per period. If renewal fails, the command
    /// has --grace-s to stop, but at most a third of the lease
    #[arg(
        long,
        visible_alias = "lease",
        value_name = "DURATION",
        default_value_t = 30,
        value_parser = seconds(3..=86_400)
    )]
    lease_s: u64,
    #[command(flatten)]
    grace: GraceArgs,
    #[command(flatten)]
    remote: RemoteArgs,
    #[command(flatten)]
    log: LogArgs,
    /// Command to run
    #[arg(last = true, required = true, value_name = "COMMAND")]
    command: Vec<OsString>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, clap::ValueEnum)]
enum IfUnreachable {
    #[default]
    Wait,
    Refuse,
    Run,
}

pub(crate) fn run(args: &ExecArgs) -> Result<ExitCode, CommandError> {
    let _log = args.log.start_quietly()?;
    args.limits.validate()?;
    check_executable(&args.command).map_err(|error| CommandError::from(error).for_exec())?;
    let ran = check_available()
        .and_then(|()| args.remote.client().map(with_inherited_trace))
        .and_then(|client| block_on(args.run(client)));
    match ran {
        Ok(code) => Ok(ExitCode::from(code)),
        Err(error) => Err(error.for_exec()),
    }
}

impl ExecArgs {
    async fn run(&self, client: Client) -> Result<u8, CommandError> {
        let mut signals = ForwardedSignals::new()?;
        let mut interrupt = None;
        let given_up = async { interrupt = Some(signals.interruption().await) };
        let permit = client
            .permit_until(self.launch()?, self.permit_options(&client), given_up)
            .await;
        match (permit, interrupt) {
            (Ok(permit), None) => self.execute(Some(permit), signals).await,
            (Ok(permit), Some(signal)) => {
                // The permit was granted just as the signal arrived.
                let ended = permit.complete(signal_exit_code(signal).into());
                if let Ok(ended) = timeout(INTERRUPTED_REPORT_TIMEOUT, ended).await {
                    log_completion(ended);
                }
                Ok(signal_exit_code(signal))
            }
            // Never run the command after a signal, whatever the error.
            (Err(_), Some(signal)) => Ok(signal_exit_code(signal)),
            (Err(error @ PermitError::Unreachable { .. }), None)
                if self.if_unreachable == IfUnreachable::Run =>
            {
                warn!(%error, "running without a permit");
                self.execute(None, signals).await
            }
            (Err(error), None) => Err(error.into()),
        }
    }

    async fn execute(
        &self,
        mut permit: Option<Permit>,
        mut signals: ForwardedSignals,
    ) -> Result<u8, CommandError> {
        let ended = self.run_command(permit.as_mut(), &mut signals).await;
        let Some(permit) = permit else {
            return Ok(ended?.code);
        };
        let (code, was_signalled) = match ended {
            Ok(Exit {
                code,
                was_lost: false,
                was_signalled,
            }) => (code, was_signalled),
            Ok(Exit { code, .. }) => {
                report_lost(permit, code).await;
                return Err(CommandError::PermitLost { has_run: true });
            }
            Err(error @ CommandError::PermitLost { .. }) => {
                report_lost(permit, CODE_NOT_RUN).await;
                return Err(error);
            }
            Err(error) => {
                log_completion(permit.complete(CODE_NOT_RUN.into()).await);
                return Err(error);
            }
        };
        let interrupted = async {
            if !was_signalled {
                signals.interruption().await;
            }
            // The same signal may have ended the command, since Ctrl-C reaches both.
            sleep(INTERRUPTED_REPORT_TIMEOUT).await;
        };
        tokio::select! {
            ended = permit.complete(code.into()) => log_completion(ended),
            () = interrupted => warn!("interrupted before the result was reported"),
        }
        Ok(code)
    }

    async fn run_command(
        &self,
        permit: Option<&mut Permit>,
        signals: &mut ForwardedSignals,
    ) -> Result<Exit, CommandError> {
        let margin = command::kill_margin(Duration::from_secs(self.lease_s));
        let permitted = permit.as_deref();
        let running = Running::start(&self.command, permitted, self.grace.time(), margin)?;
        running.supervise(permit, signals).await
    }

    fn launch(&self) -> Result<LaunchRequest, CommandError> {
        Ok(LaunchRequest {
            limits: self.limits.limits(self.skip),
            priority: self.priority,
            params: Some(self.holder()?),
            ..LaunchRequest::default()
        })
    }

    /// Identifies the permit holder. Arguments are omitted because they may contain secrets.
    fn holder(&self) -> Result<Params, CommandError> {
        let program = self
            .command
            .first()
            .map(|program| program.to_string_lossy());
        let program: String = program
            .unwrap_or_default()
            .chars()
            .take(PROGRAM_BYTES_MAX / char::MAX.len_utf8())
            .collect();
        let system = rustix::system::uname();
        let holder = json!({
            "host": system.nodename().to_string_lossy(),
            "pid": std::process::id(),
            "program": program,
        });
        Params::from_json(&holder.to_string()).map_err(|error| CommandError::System {
            action: "describe the command",
            source: std::io::Error::other(error.to_string()),
        })
    }

    fn permit_options(&self, client: &Client) -> PermitOptions {
        PermitOptions {
            wait: match self.skip {
                true => Some(client.options().deadline),
                false => self.wait.map(Duration::from_secs),
            },
            gives_up_queued: self.skip,
            gives_up_unreachable: self.skip || self.if_unreachable != IfUnreachable::Wait,
            lease: Duration::from_secs(self.lease_s),
            stop_margin: self.grace.time() + command::KILL_MARGIN,
        }
    }
}

fn signal_exit_code(signal: Signal) -> u8 {
    shell_code(None, Some(signal.as_raw()))
}

/// Best effort: the slot may have been reassigned, and the cluster may be unreachable.
async fn report_lost(permit: Permit, code: u8) {
    let _ = timeout(LOST_REPORT_TIMEOUT, permit.complete(code.into())).await;
}

/// Only logs the response, since the command has already run.
fn log_completion(ended: Result<JobView, fermata_client::ClientError>) {
    match ended {
        Ok(job) if job.state == JobState::Aborted => {
            info!(job = job.id, reason = ?job.reason, "the cluster aborted the job");
        }
        Ok(_) => {}
        Err(error) => {
            warn!(%error, "cannot report the result; the slot is released when the lease expires");
        }
    }
}
