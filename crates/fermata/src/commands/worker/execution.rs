//! Runs one job attempt as a process and collects its output and exit code.

use std::io;
use std::os::unix::process::ExitStatusExt;
use std::time::Duration;

use fermata_api::servers::JobOffer;
use fermata_client::worker::{Ending, LeaseEnd, Run, Stop, WorkerHandle};
use fermata_supervisor::{
    CODE_NOT_RUN, ExecRequest, Process, ProcessTree, SPAWN_FAILED, Spawner, exit_code,
    is_resource_exhaustion,
};
use tokio::io::AsyncWriteExt;
use tokio::net::unix::pipe::Sender;
use tokio::sync::watch;
use tokio::time::{Instant, sleep, sleep_until};
use tracing::{error, info, warn};

use super::echo::Echo;
use super::journal::Journal;
use super::steps_file::{self, StepsError};
use super::stopping::Stopping;
use super::tail::Tail;
use crate::config::trace::TRACEPARENT;
use crate::error::CommandError;
use crate::process::channel::Channel;
use crate::process::enclosing::{ENCLOSING_VARIABLE, Enclosing};
use crate::process::private_file::{PrivatePath, check_writable};
use crate::process::progress_file::{self, PROGRESS_VARIABLE};
use crate::process::report_file::{REPORT_VARIABLE, ReportFile};
use crate::process::spawn_file::{self, SPAWN_VARIABLE};
use crate::text::error_chain;

/// How long to retry spawning while system resources are exhausted.
const PROCESS_WAIT_MAX: Duration = Duration::from_secs(5);
const PROCESS_PAUSE: Duration = Duration::from_millis(200);
/// The command may be missing or not executable, but scripts also return these codes.
const CODES_NOT_EXECUTED: [i32; 2] = [126, 127];
const CODE_SIGKILL: u8 = 137;

#[derive(Debug)]
pub(crate) struct Execution {
    pub(crate) worker: String,
    pub(crate) spawner: Spawner,
    pub(crate) journal: Option<Journal>,
    pub(crate) echo: Option<Echo>,
    /// Set when the worker can no longer execute jobs.
    pub(crate) fatal_error: watch::Sender<Option<CommandError>>,
}

/// What the attempts of a running worker share.
#[derive(Debug)]
pub(super) struct Context {
    worker: WorkerHandle,
    channel: Channel,
    /// Whether the temporary directory was writable when the worker started.
    has_files: bool,
}

impl Context {
    pub(super) fn new(worker: WorkerHandle) -> Self {
        let writable = check_writable().inspect_err(|error| {
            warn!(
                %error,
                directory = %std::env::temp_dir().display(),
                "cannot write reports, so jobs can neither report values or children nor read \
                 FERMATA_STEPS; set TMPDIR to a writable directory"
            );
        });
        Self {
            worker,
            channel: Channel::open(),
            has_files: writable.is_ok(),
        }
    }
}

impl Execution {
    /// Extends the watchdog's deadline to match a lease.
    pub(crate) fn set_deadline(&self, LeaseEnd { kills, ends }: LeaseEnd) {
        // This process kills at `kills`. The watchdog is the fallback, before `ends`.
        let watchdog = self.spawner.watchdog();
        watchdog.set_deadline(kills + (ends - kills) / 2);
    }

    /// Executes a confirmed attempt.
    pub(super) async fn execute(&self, mut run: Run, context: &Context) -> Ending {
        // The confirmation itself may have renewed an expired lease.
        self.set_deadline(run.lease());
        if let Some(journal) = &self.journal
            && let Err(error) = journal.record_begin(&self.worker, &run).await
        {
            return self.give_up(&run, error);
        }
        info!(
            job = run.assignment.job,
            attempt = run.assignment.attempt,
            "job started"
        );
        let ending = match steps(&run, context).await {
            Ok(steps) => self.run_command(&mut run, context, steps).await,
            Err(why) => not_started(&run, &why),
        };
        if CODES_NOT_EXECUTED.contains(&ending.code)
            && let Err(error) = self.spawner.check_executable()
        {
            run.mark_stopped(Stop::Shutdown);
            self.fatal_error.send_replace(Some(error.into()));
        }
        if let Some(journal) = &self.journal
            && let Err(error) = journal.record_end(&self.worker, &run, ending.code).await
        {
            // The job has run, so report its result anyway.
            error!(
                error = error_chain(&error),
                job = run.assignment.job,
                "cannot write the job's result to the journal"
            );
            self.fatal_error.send_replace(Some(error));
        }
        let (job, attempt) = (&run.assignment.job, run.assignment.attempt);
        info!(job, attempt, code = ending.code, "job finished");
        ending
    }

    async fn run_command(
        &self,
        run: &mut Run,
        context: &Context,
        steps: Option<PrivatePath>,
    ) -> Ending {
        let process = match self.process().await {
            // This process may have been suspended since the confirmation, so check the lease
            // immediately before starting.
            Ok(_) if self.spawner.watchdog().is_expired() => {
                run.mark_stopped(Stop::LeaseExpired);
                return not_started(run, "the worker's lease expired before the job started");
            }
            Ok(process) => process,
            Err(error) => {
                let error = CommandError::cannot("spawn a process for the command")(error);
                return self.give_up(run, error);
            }
        };
        let report_file = ReportFile::of_job(&context.channel);
        let children = spawn_file::new_path();
        let progress = PrivatePath::new("fermata-progress-");
        run.read_progress_with(progress_file::probe(&progress));
        let mut request = request(&self.worker, run, &report_file);
        request.variable(PROGRESS_VARIABLE, Some(progress.as_str()));
        request.variable(SPAWN_VARIABLE, Some(children.as_str()));
        request.variable("FERMATA_STEPS", steps.as_ref().map(PrivatePath::as_str));
        let (mut ending, is_throttled) = self
            .supervise(process, &request, &report_file, run, &context.worker)
            .await;
        if ending.code == 0
            && !is_throttled
            && let Err(cause) = upload(run, &children, &report_file).await
        {
            // The journal must have the code that the cluster gets.
            ending.fail_to_spawn(&cause);
        }
        ending
    }

    /// Gets a process for the next command, retrying while resources are exhausted.
    async fn process(&self) -> io::Result<Process> {
        let until = Instant::now() + PROCESS_WAIT_MAX;
        loop {
            match self.spawner.take() {
                Err(error) if is_resource_exhaustion(&error) && Instant::now() < until => {
                    warn!(%error, "cannot spawn a process; retrying");
                    sleep(PROCESS_PAUSE).await;
                }
                taken => return taken,
            }
        }
    }

    /// Leaves the job to another worker and drains this one, since later attempts would fail too.
    fn give_up(&self, run: &Run, error: CommandError) -> Ending {
        run.mark_stopped(Stop::Shutdown);
        let ending = not_started(run, &error_chain(&error));
        self.fatal_error.send_replace(Some(error));
        ending
    }

    /// Also returns whether the command has reported a throttle.
    async fn supervise(
        &self,
        process: Process,
        request: &ExecRequest,
        report_file: &ReportFile,
        run: &Run,
        worker: &WorkerHandle,
    ) -> (Ending, bool) {
        let Process {
            mut reaper,
            tree,
            input,
            output,
        } = process;
        let started_at = Instant::now();
        let echo = self.echo.as_ref().map(|it| it.of_job(&run.assignment.job));
        let mut tail = Tail::new(output, echo, run.output());
        let input = feed(input, request, &run.assignment);
        let mut stopping = Stopping::default();
        let waited = {
            let mut input = std::pin::pin!(input);
            let mut declining = std::pin::pin!(decline(run, report_file));
            let (mut is_fed, mut has_declined) = (false, false);
            let mut stop = run.stop.detached();
            loop {
                let kill_at = stopping.kill_at;
                tokio::select! {
                    // Output comes last, because a flood of it would starve the rest.
                    biased;
                    status = reaper.wait() => break status,
                    request = stop.requested() => {
                        // A command that has ended before our first signal has done its work.
                        if stopping.requested.is_some() || !reaper.has_ended() {
                            self.stop(request, &tree, &mut stopping);
                        }
                    }
                    () = sleep_until(kill_at.unwrap_or_else(Instant::now)), if kill_at.is_some() => {
                        tree.kill();
                        stopping.kill_at = None;
                        stopping.killed = stopping.requested;
                    }
                    () = &mut declining, if !has_declined => has_declined = true,
                    () = &mut input, if !is_fed => {
                        is_fed = true;
                        // This job is under way, so prepare a process for the next.
                        self.spawner.prepare();
                    }
                    () = tail.read(), if !tail.is_eof => {}
                }
            }
        };
        tree.finish(&waited).await;
        let report = report_file.report(&run.assignment.job).await;
        let is_throttled = report.throttled.is_some();
        run.report(report);
        let has_notice = tail.finish().await;
        let ending = match waited {
            Ok(status) if status.signal() == Some(SPAWN_FAILED.as_raw()) => {
                let why = io::Error::other(run.output().tail());
                self.give_up(run, CommandError::cannot("start commands")(why))
            }
            Ok(status) => {
                // A resumed worker may renew its lease before it sees what the watchdog has killed.
                let has_expired = self.spawner.watchdog().has_expired_since(started_at);
                if exit_code(status) == CODE_SIGKILL && has_expired {
                    stopping.killed.get_or_insert(Stop::LeaseExpired);
                }
                stopping.into_ending(run, worker, status, has_notice).await
            }
            Err(error) => not_started(run, &error_chain(&error)),
        };
        (ending, is_throttled)
    }

    fn stop(&self, request: Stop, tree: &ProcessTree, stopping: &mut Stopping) {
        stopping.requested = Some(request);
        if !request.has_grace() {
            tree.kill();
            stopping.killed = Some(request);
        } else if stopping.kill_at.is_none() {
            tree.terminate();
            stopping.kill_at = Some(Instant::now() + self.spawner.grace());
        }
    }
}

/// Writes the file of earlier steps, unless the job is no step. The error says why the command must not start.
async fn steps(run: &Run, context: &Context) -> Result<Option<PrivatePath>, String> {
    if run.assignment.first_run.is_none() {
        return Ok(None);
    }
    let (path, mut stop) = (PrivatePath::new("fermata-steps-"), run.stop.clone());
    let written = tokio::select! {
        written = steps_file::write(run, &path) => written,
        _ = stop.requested() => return Err("it was stopped while its earlier steps were read".to_owned()),
    };
    // A worker that never had files has said so, and its commands may need none.
    let is_needed = run.assignment.has_earlier_steps && context.has_files;
    match written {
        Ok(()) => {}
        Err(StepsError::Write(_)) if !is_needed => {
            // A command that does read it must fail, and not see half of the steps.
            let _ = std::fs::remove_file(path.as_str());
        }
        Err(error) => return Err(error.to_string()),
    }
    Ok(Some(path))
}

/// Has the cluster store the command's decline of a retry. If it cannot, the worker kills the command,
/// whose `fermata report` is still waiting.
async fn decline(run: &Run, report_file: &ReportFile) {
    report_file.declined().await;
    if run.decline_retry().await.is_ok() {
        report_file.inbox.confirm_decline();
    }
}

async fn upload(run: &mut Run, path: &PrivatePath, report_file: &ReportFile) -> Result<(), String> {
    let mut reader = spawn_file::Reader::open(path, report_file.inbox.spawn_calls()?)?;
    loop {
        let children = reader.next_part()?;
        if children.is_empty() {
            return Ok(());
        }
        run.spawn(children).await.map_err(|it| it.to_string())?;
    }
}

/// Builds the job's environment variables.
fn request(worker: &str, run: &Run, report_file: &ReportFile) -> ExecRequest {
    let offer = &run.assignment;
    let place = offer.start_index;
    let mut request = ExecRequest::default();
    let attempt = offer.attempt.to_string();
    let priority = offer.priority.get().to_string();
    let start_at = offer.start_at.to_string();
    let start_at_us = offer.start_at_us.to_string();
    let start_index = format!("{}.{}", place.index, place.ordinal);
    let enclosing = Enclosing::of_job(offer);
    let in_utc = || offer.scheduled_at.map(|at| at.to_string());
    let scheduled_at = offer.scheduled_at_local.clone().or_else(in_utc);
    for (name, value) in [
        ("FERMATA_JOB", Some(&*offer.job)),
        ("FERMATA_ATTEMPT", Some(&*attempt)),
        ("FERMATA_POOL", Some(&*offer.pool)),
        ("FERMATA_PRIORITY", Some(&*priority)),
        ("FERMATA_SERVER", Some(worker)),
        ("FERMATA_START_AT", Some(&*start_at)),
        ("FERMATA_START_AT_US", Some(&*start_at_us)),
        ("FERMATA_START_INDEX", Some(&*start_index)),
        (REPORT_VARIABLE, Some(report_file.path())),
        (ENCLOSING_VARIABLE, enclosing.as_deref()),
        // `None` removes values that the worker inherited from an outer job.
        ("FERMATA_TENANT", offer.tenant.as_deref()),
        ("FERMATA_SCHEDULED_AT", scheduled_at.as_deref()),
        ("FERMATA_FIRST_RUN", offer.first_run.as_deref()),
        (TRACEPARENT, run.traceparent()),
        ("TRACESTATE", None),
        ("FERMATA_EVENT", offer.event.as_deref()),
        (
            "FERMATA_PARAMS",
            offer.params.as_ref().map(|params| params.as_json()),
        ),
    ] {
        request.variable(name, value);
    }
    request
}

/// Sends the exec request, then any parameters. The future writes what did not fit into the pipe,
/// and ignores errors because a command need not read its input.
fn feed(mut input: Sender, request: &ExecRequest, offer: &JobOffer) -> impl Future<Output = ()> {
    let params = offer.params.as_ref().map(|params| params.as_json());
    let params = params.unwrap_or_default().as_bytes();
    let bytes = [&request.to_bytes(), params].concat();
    // Write now, without blocking. Tokio would wait for its next poll, after all other pending
    // starts.
    let written = rustix::io::write(&input, &bytes).unwrap_or(0);
    async move {
        let _ = input.write_all(&bytes[written..]).await;
    }
}

/// The result of a confirmed attempt that could not run.
fn not_started(run: &Run, why: &str) -> Ending {
    let (job, attempt) = (&run.assignment.job, run.assignment.attempt);
    error!(job, attempt, why, "cannot execute attempt");
    Ending {
        code: CODE_NOT_RUN.into(),
        description: Some(format!("the worker could not execute the job: {why}")),
    }
}
