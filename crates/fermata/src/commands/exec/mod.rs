//! `fermata exec`: acquires a permit, runs a command and releases the permit.
//!
//! [`fermata_client::permit`] handles the permit. If it is lost, the command must stop before the
//! slot can be reassigned. Normally [`command`] does that. If this process is suspended or killed,
//! the watchdog and reaper of [`fermata_supervisor`] do, and the kernel kills the command if its
//! reaper dies.

mod command;
mod limits;

use std::cell::Cell;
use std::ffi::OsString;
use std::pin::pin;
use std::process::ExitCode;
use std::time::Duration;

use fermata_api::bounds::{DURATION_S_MAX, PARAMS_BYTES_MAX};
use fermata_api::jobs::{Job, JobState, Launch};
use fermata_api::params::Params;
use fermata_api::quotas::CODE_THROTTLED;
use fermata_client::{
    AcquireError, Client, Finished, Permit, PermitOptions, Report, RequeuedPermit,
};
use fermata_supervisor::{CODE_NOT_RUN, ForwardedSignals, check_executable, shell_code};
use rustix::process::Signal;
use serde_json::json;
use tokio::time::{sleep, timeout};
use tracing::{info, warn};

use crate::config::arguments::id;
use crate::config::duration::seconds;
use crate::config::grace::GraceArgs;
use crate::config::remote::RemoteArgs;
use crate::config::submit::{JobArgs, WORKFLOW_VARIABLE};
use crate::config::trace::with_inherited_trace;
use crate::error::CommandError;
use crate::output::logging::LogArgs;
use crate::process::channel::Channel;
use crate::process::enclosing::{ENCLOSING_VARIABLE, Enclosing, rejects_lender};
use crate::process::open_files::check_available;
use crate::process::report_file::{REPORT_VARIABLE, ReportFile};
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

/// The flags that define a limit.
const OWN_LIMITS: [&str; 7] = ["key", "max", "rate", "style", "align", "burst", "queue"];

const HELP: &str = "\
With --event, the command is a job of that event, under its limits. If the event is a workflow, the
command submits its steps with `fermata job submit --node`, and the workflow ends when it exits.

With --quota, the cluster holds the numbers; see `fermata quota set --help`.

With --key, the command brings its own. All users of a key share one pool, on any machine: other
`fermata exec` commands, and jobs whose job limit has the key as its `cap_key`. A quota with the
key's name replaces their numbers. Without one, use the same limits everywhere. If they differ, each
command is held to its own --max and --rate, and the job's log shows a warning. Only an open fixed
window keeps the --rate of the command that opened it.

The command inherits stdin, stdout and stderr. fermata itself writes only warnings and errors to
stderr; use `--log info` for more.

Under another `fermata exec` or in a job of `fermata worker`, the permit borrows the slots that the
outer ones hold, so nested commands run even at a max of 1. Each slot has one borrower at a time,
and parallel commands also use free slots. Without --tenant, the tenant is the event's, or else that
of the outer permit or job.

Environment of the command:
  FERMATA_PERMIT        the permit's job id, as in `fermata job list` and `fermata job show`
  FERMATA_PERMIT_INDEX  the position among all starts, as LOG.ORDINAL. Compare it as a pair of
                        integers: 7.9 < 7.10 < 8.0
  FERMATA_TENANT        the permit's tenant
  FERMATA_WORKFLOW      the job of the enclosing `exec --event`, which `job submit --node` uses
  FERMATA_ENCLOSING     the enclosing permits and job, whose slots nested permits borrow
  FERMATA_REPORT        the file for a value, an actual cost or a throttle; see
                        `fermata report --help`
  FERMATA_API_KEY and fermata's other credential variables are removed.

Signals:
  SIGTERM, SIGINT and SIGHUP are forwarded to the command and all its descendants, even those that
  left its process group (timeout, setsid). A second signal kills them. SIGQUIT, SIGUSR1 and SIGUSR2
  are forwarded to the command only.

  When the command exits, remaining descendants are killed within 2 s, or after --grace-s if they
  were signalled to terminate. The slot is then released. Processes of other users (sudo) and
  processes started by a service (containers) cannot be killed and may outlive the permit. A command
  that exits with 0 fails if its background work (`backup.sh &`) has to be killed. A daemon with its
  own session, such as ssh-agent, is killed without a failure.

  If stdin is a terminal, the command stays in the terminal's process group: Ctrl-C and Ctrl-Z work
  as usual, and SIGINT sent to `fermata exec` counts as Ctrl-C. Otherwise the command has no
  controlling terminal, and password prompts fail.

Waiting and failures:
  limit reached        Waits in the queue for up to --wait, or exits with 75 if --skip is set. If
                       interrupted, it leaves the queue.
  command throttled    If the command reports a throttle, it waits again as above and runs again, up
                       to 10 more times. Stdin is not replayed. It never runs again without a
                       permit.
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

Exit codes (or the command's own; after a throttle, \"did not run\" means \"did not run again\"):
  2      usage error
  69     cluster unreachable (--if-unreachable); the command did not run
  70     the command exited with 0, but its background work was killed
  75     no permit: limit reached (--skip), timeout (--wait, --queue-timeout), queue full, job
         cancelled or deadlock of nested permits; the command did not run. Also if its last run was
         throttled but exited with 0
  76     permit lost; the command was stopped or did not run
  125    other failure, such as an unknown quota or a rejected API key; the command did not run
  126    command not executable (checked before a permit is requested)
  127    command or script interpreter not found (checked before a permit is requested)
  128+N  signal N terminated the command, or interrupted the wait so that it did not run

Examples:
  fermata exec --event import -- ./steps.sh
  fermata exec --quota openai --cost tokens=1200 --tenant acme -- ./summarize.sh
  fermata exec --key salesforce --max 5 --rate 100/60 -- ./sync.sh
  fermata exec --key nightly --max 1 --skip -- ./report.sh   # skip if already running
  fermata exec --key api --rate 10/1s --wait 10m -- ./call.sh
  */5 * * * *  fermata exec --url http://n1:7400,http://n2:7400 --key crm --max 2 --wait 4m -- sync";

#[derive(Debug, clap::Args)]
#[command(
    after_help = HELP,
    override_usage = "fermata exec [OPTIONS] <--event <ID>|--quota <NAME>|--key <KEY>> -- <COMMAND>...",
    group(clap::ArgGroup::new("limit").args(["event", "quota", "max", "rate"]).required(true).multiple(true)),
    mut_arg("key", |arg| arg.required_unless_present_any(["event", "quota"])),
    mut_arg("quota", |arg| arg.conflicts_with_all(OWN_LIMITS)),
    mut_arg("priority", |arg| arg.help("Queue priority from -100 to 100; higher starts first")),
)]
pub(crate) struct ExecArgs {
    /// Run the command as a job of this event or workflow
    #[arg(long, value_name = "ID", value_parser = id, conflicts_with_all = OWN_LIMITS)]
    event: Option<String>,
    #[command(flatten)]
    limits: LimitArgs,
    #[command(flatten)]
    launch: JobArgs,
    /// Maximum time to wait for a permit, such as 90s, 10m or 2h [default: no limit]
    #[arg(long, value_name = "DURATION", value_parser = seconds(1..=DURATION_S_MAX))]
    wait: Option<u64>,
    /// Do not wait: run now, or exit with 75
    #[arg(long, conflicts_with_all = ["wait", "queue", "queue_timeout"])]
    skip: bool,
    /// Do not use the slots of an enclosing `fermata exec` or job, because its command uses them meanwhile
    #[arg(long)]
    no_borrow: bool,
    /// Action if no node handles the request within --deadline-s: retry for up to --wait, refuse to
    /// run (exit code 69), or run without a permit. --skip disables retrying
    #[arg(long, value_enum, value_name = "ACTION", default_value_t)]
    if_unreachable: IfUnreachable,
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

/// What follows one run of the command.
enum Next {
    Exit(u8),
    /// The command was throttled and runs again.
    Wait(RequeuedPermit),
}

pub(crate) fn run(args: &ExecArgs) -> Result<ExitCode, CommandError> {
    let _log = args.log.start_quietly()?;
    args.limits.validate()?;
    let mut enclosing = Enclosing::from_environment();
    if args.no_borrow {
        enclosing.stop_lending();
    }
    let request = args.submit(&enclosing).map_err(CommandError::for_exec)?;
    check_executable(&args.command).map_err(|error| CommandError::from(error).for_exec())?;
    let ran = check_available()
        .and_then(|()| args.remote.client().map(with_inherited_trace))
        .and_then(|client| block_on(args.run(client, request, &enclosing)));
    match ran {
        Ok(code) => Ok(ExitCode::from(code)),
        Err(error) => Err(error.for_exec()),
    }
}

impl ExecArgs {
    async fn run(
        &self,
        client: Client,
        request: Launch,
        enclosing: &Enclosing,
    ) -> Result<u8, CommandError> {
        let mut signals = ForwardedSignals::new()?;
        let mut requeued: Option<RequeuedPermit> = None;
        loop {
            let is_first = requeued.is_none();
            let mut interrupt = None;
            let given_up = async { interrupt = Some(signals.interruption().await) };
            let permit = match requeued.take() {
                Some(requeued) => requeued.acquire_until(given_up).await,
                None => self.acquire(&client, &request, enclosing, given_up).await,
            };
            let permit = match (permit, interrupt) {
                (Ok(permit), None) => Some(permit),
                (Ok(permit), Some(signal)) => {
                    // The permit was granted just as the signal arrived.
                    let ended = permit.finish(signal_exit_code(signal).into()).send();
                    if let Ok(ended) = timeout(INTERRUPTED_REPORT_TIMEOUT, ended).await {
                        log_completion(ended);
                    }
                    return Ok(signal_exit_code(signal));
                }
                // Never run the command after a signal, whatever the error.
                (Err(_), Some(signal)) => return Ok(signal_exit_code(signal)),
                // After a throttle, a run without a permit would ignore the backoff.
                (Err(error @ AcquireError::Unreachable { .. }), None)
                    if is_first && self.if_unreachable == IfUnreachable::Run =>
                {
                    warn!(%error, "running without a permit");
                    None
                }
                (Err(error), None) => return Err(error.into()),
            };
            let job = permit.as_ref().map(Permit::started_job);
            let nested = enclosing.with(job);
            let workflow = job.map(|job| job.id.clone());
            let tenant = job.map_or(&request.tenant, |job| &job.tenant).clone();
            let mut variables = vec![
                ("FERMATA_TENANT", tenant.as_deref()),
                (ENCLOSING_VARIABLE, nested.as_deref()),
            ];
            if self.event.is_some() {
                variables.push((WORKFLOW_VARIABLE, workflow.as_deref()));
            }
            // Beside the command, so that the request does not delay it.
            let event = self
                .event
                .as_deref()
                .filter(|_| is_first && permit.is_some());
            let (next, ()) = tokio::join!(
                self.execute(permit, &variables, &mut signals),
                limits::warn_of_retries(&client, event)
            );
            match next? {
                Next::Exit(code) => return Ok(code),
                Next::Wait(next) => requeued = Some(next),
            }
            warn!("the command was throttled and is queued again");
        }
    }

    /// Borrows from the innermost enclosing permit or job that the cluster accepts, or else from none.
    async fn acquire(
        &self,
        client: &Client,
        job_request: &Launch,
        enclosing: &Enclosing,
        given_up: impl Future<Output = ()>,
    ) -> Result<Permit, AcquireError> {
        let request = || client.submit_launch(job_request.clone());
        let options = self.permit_options(client);
        let has_given_up = Cell::new(false);
        let mut given_up = pin!(async {
            given_up.await;
            has_given_up.set(true);
        });
        for (lender, attempt) in enclosing.lenders() {
            let nested = match attempt {
                Some(attempt) => request().borrows_from_job(lender, attempt),
                None => request().borrows(lender),
            };
            let permit = nested.permit().options(options);
            match permit.acquire_until(&mut given_up).await {
                Err(error) if rejects_lender(&error) && !has_given_up.get() => {
                    warn!(
                        lender,
                        "cannot borrow the enclosing job's slots, so waiting for the same limit can \
                         deadlock; the job must run in this cluster, and the API key's owner must own \
                         it or its worker"
                    );
                }
                result => return result,
            }
        }
        let permit = request().permit().options(options);
        permit.acquire_until(given_up).await
    }

    async fn execute(
        &self,
        mut permit: Option<Permit>,
        variables: &[(&str, Option<&str>)],
        signals: &mut ForwardedSignals,
    ) -> Result<Next, CommandError> {
        let channel = Channel::open();
        let report_file = ReportFile::of_permit(&channel);
        let ended = self
            .run_command(permit.as_mut(), variables, &report_file, signals)
            .await;
        let Some(permit) = permit else {
            let code = ended?.code;
            let is_throttled = report_file.report("-").await.throttled.is_some();
            return Ok(Next::Exit(exit_code(code, is_throttled)));
        };
        let report = report_file.report(&permit.started_job().id).await;
        match ended {
            Ok(exit) if !exit.was_lost => Ok(complete(permit, exit, report, signals).await),
            Ok(exit) => {
                report_lost(permit, exit.code, report).await;
                Err(CommandError::PermitLost { has_run: true })
            }
            Err(error @ CommandError::PermitLost { .. }) => {
                report_lost(permit, CODE_NOT_RUN, report).await;
                Err(error)
            }
            Err(error) => {
                log_completion(permit.finish(CODE_NOT_RUN.into()).send().await);
                Err(error)
            }
        }
    }

    async fn run_command(
        &self,
        permit: Option<&mut Permit>,
        variables: &[(&str, Option<&str>)],
        report_file: &ReportFile,
        signals: &mut ForwardedSignals,
    ) -> Result<Exit, CommandError> {
        let margin = command::kill_margin(Duration::from_secs(self.lease_s));
        let permitted = permit.as_deref();
        let variables = [variables, &[(REPORT_VARIABLE, Some(report_file.path()))]].concat();
        let running = Running::start(
            &self.command,
            &variables,
            permitted,
            self.grace.time(),
            margin,
        )?;
        running.supervise(permit, signals).await
    }

    fn submit(&self, enclosing: &Enclosing) -> Result<Launch, CommandError> {
        let mut request = Launch::default();
        request.event.clone_from(&self.event);
        request.limits = self.limits.limits(self.skip);
        request.params = Some(self.holder()?);
        let mut request = self.launch.apply(request)?;
        enclosing.pass_tenant_to(&mut request);
        if self.skip && (request.quota.is_some() || request.event.is_some()) {
            // Otherwise the job would join their queue, and hold up others until withdrawn.
            request.queue_timeout_s = Some(0);
        }
        Ok(request)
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

/// A throttled command has not done its work, so it never counts as a success (S67).
fn exit_code(code: u8, is_throttled: bool) -> u8 {
    match code {
        0 if is_throttled => CODE_THROTTLED,
        code => code,
    }
}

fn signal_exit_code(signal: Signal) -> u8 {
    shell_code(None, Some(signal.as_raw()))
}

/// Best effort: the slot may have been reassigned, and the cluster may be unreachable.
async fn report_lost(permit: Permit, code: u8, report: Report) {
    let completed = async {
        let outcome = permit
            .finish(code.into())
            .report(report)
            .send_or_requeue()
            .await;
        if let Ok(Finished::Requeued(requeued)) = outcome {
            requeued.cancel().await;
        }
    };
    let _ = timeout(LOST_REPORT_TIMEOUT, completed).await;
}

/// Reports the result of a command that ran under a valid permit.
async fn complete(
    permit: Permit,
    exit: Exit,
    mut report: Report,
    signals: &mut ForwardedSignals,
) -> Next {
    if exit.has_abandoned_work {
        report = report.without_retry();
    }
    let is_throttled = report.throttled.is_some();
    let code = exit_code(exit.code, is_throttled);
    let is_signalled = Cell::new(exit.was_signalled);
    let interrupted = async {
        if !is_signalled.get() {
            signals.interruption().await;
            is_signalled.set(true);
        }
        // The same signal may have ended the command, since Ctrl-C reaches both.
        sleep(INTERRUPTED_REPORT_TIMEOUT).await;
    };
    let completed = async {
        match permit
            .finish(code.into())
            .report(report)
            .send_or_requeue()
            .await
        {
            Ok(Finished::Requeued(requeued)) if is_signalled.get() => requeued.cancel().await,
            Ok(Finished::Requeued(requeued)) => return Next::Wait(requeued),
            Ok(Finished::Ended(job)) => {
                if is_throttled {
                    warn!(
                        job = job.id,
                        "the command was throttled and will not run again"
                    );
                }
                log_completion(Ok(*job));
            }
            Err(error) => log_completion(Err(error)),
        }
        Next::Exit(code)
    };
    tokio::select! {
        next = completed => next,
        () = interrupted => {
            warn!("interrupted before the result was reported");
            Next::Exit(code)
        }
    }
}

/// Only logs the response, since the command has already run.
fn log_completion(ended: Result<Job, fermata_client::ClientError>) {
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
