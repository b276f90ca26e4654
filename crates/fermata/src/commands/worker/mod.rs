//! `fermata worker`: executes jobs, one process per job.
//!
//! [`fermata_client::worker`] handles polling, confirmations and the lease. The worker runs on a
//! single thread, because the parent-death signal fires when the *thread* that spawned a process
//! exits.

mod echo;
pub(super) mod execution;
mod journal;
mod steps_file;
mod stopping;
mod tail;
mod worker_id;

use std::collections::BTreeSet;
use std::ffi::OsString;
use std::num::NonZero;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use clap::ArgAction;
use clap::builder::BoolishValueParser;
use fermata_api::bounds::{DURATION_S_MAX, WEIGHT_MAX};
use fermata_api::servers::ServerDefinition;
use fermata_client::Client;
use fermata_client::worker::{Departure, Worker, WorkerOptions};
use fermata_supervisor::{
    ShutdownSignals, Spawner, Watchdog, check_executable, raise_open_file_limit,
};
use tokio::sync::watch;
use tracing::{info, warn};

use crate::config::arguments::{id, number};
use crate::config::duration::seconds;
use crate::config::grace::GraceArgs;
use crate::config::remote::RemoteArgs;
use crate::error::CommandError;
use crate::output::logging::LogArgs;
use crate::process::runtime::block_on;
use crate::process::{notify, open_files};
use echo::Echo;
use execution::{Context, Execution};
use journal::Journal;
use worker_id::default_id;

const DRAIN_TIMEOUT_S_DEFAULT: u64 = 3_600;

#[derive(Debug, clap::Args)]
#[command(after_help = "\
The command runs once per job, without a shell, in its own session with no controlling terminal.

Input:
  stdin        the job's parameters as JSON, or nothing if it has none
  environment  FERMATA_JOB, FERMATA_ATTEMPT, FERMATA_EVENT, FERMATA_POOL, FERMATA_PRIORITY,
               FERMATA_PARAMS, FERMATA_SERVER, FERMATA_TENANT, FERMATA_START_AT,
               FERMATA_START_AT_US, FERMATA_START_INDEX (LOG.ORDINAL, a pair of integers that
               increases with each start). FERMATA_SCHEDULED_AT is the due time of a scheduled job,
               in its time zone. FERMATA_ENCLOSING lets the command's permits borrow the job's
               slots. FERMATA_API_KEY and fermata's other credential variables are removed
  steps        In a workflow with `run: cluster`, FERMATA_FIRST_RUN is an id that stays the same
               through reruns, and FERMATA_STEPS names a JSON file with the earlier steps:
               {NODE: {result, job, error, value, value_error, child_counts, children: [{id, event,
               tenant, params, result, succeeded, error, value, value_error}]}}

Result:
  The job's code is the command's exit code, 128+N after signal N, 127 if it was not found, 126 if
  it is not executable, or 125 if the worker failed. `fermata job logs -f` follows its stdout and
  stderr, and its description keeps their last 4 KiB, or 16 KiB after a failure. To report a value,
  an actual cost, a throttle or a final failure, the command runs `fermata report` or writes the
  file named by FERMATA_REPORT. `fermata report` also shows progress and adds children. These files
  are in TMPDIR, and the worker warns at its start if it cannot write there.

  --echo prints all of the output. If nothing reads the worker's stdout, commands block when they
  write, but the worker keeps its lease and reports the jobs that finish.

  Before the result is reported, the command's parent process (keep-command) gives its remaining
  descendants 2 s and then kills them, even those in another process group or session. It waits up
  to 5 s for processes that it cannot signal. The parent for the next job is started in advance.

  If a command exits with 0 and its background work (`backup.sh &`) has to be killed, the job fails
  with code 70 and is not retried. A daemon with its own session, such as ssh-agent, is killed
  without a failure.

Stopping jobs:
  If a job is cancelled or exceeds its time limit, all its processes get SIGTERM, then SIGKILL after
  --grace-s. A command that has exited with 0 before the signal has succeeded. If the worker cannot
  reach a quorum or is suspended (SIGSTOP), all jobs are killed just before its lease expires,
  because their slots can then be reassigned.

Jobs that did not finish:
  A job runs at least once. If its worker shuts down, loses its lease or is killed, the job is
  requeued without using a retry: up to 10 times if the worker reports that, and twice if the worker
  is lost, or three times if it was held ahead. A kill of only the job's own process is a failure.

  A job that must not run twice is never requeued. It says so with a retry limit of 0, by running
  `fermata report --no-retry`, or through --requeue-interrupted=false. It then fails as server_lost,
  or with its command's code, which is 75 in place of 0.

Shutdown:
  SIGTERM, SIGINT and `fermata workers drain` drain the worker: it accepts no new jobs, finishes the
  running ones and exits. Unconfirmed jobs are requeued. After the drain timeout, remaining jobs get
  SIGTERM, then SIGKILL, and are reported. If the cluster is unreachable, the worker retries its
  reports until the drain timeout. A second signal kills and reports running jobs, then exits. A
  third exits immediately.

  Jobs that are stopped this way are requeued. So is a job whose processes get the signal too, as on
  Heroku and with systemd's default KillMode.

  The worker also drains if it cannot write its journal, spawn processes or find its command, since
  every job would fail. It requeues the job that it could not start, and exits with 1, 126 or 127.

  SIGKILL also kills the commands. Their jobs are requeued when the lease expires or the worker
  restarts. If the helper processes are signalled too (`pkill -KILL -f fermata`, or -STOP), nothing
  is left to stop the jobs' processes.

Exit codes:
  0         drained: all jobs finished or were requeued
  1         a stopped job was not requeued, results were not reported, or the worker failed
  4         superseded by a newer worker with the same id, or rejected by the cluster; running
            jobs were killed. Do not restart it (systemd: RestartPreventExitStatus=4), or the two
            workers will keep superseding each other
  5         the nodes' certificates could not be verified at startup
  126, 127  the command is not executable or was not found

Examples:
  fermata worker --event stock --echo -- ./stock.sh
  fermata worker --server w1 -- ./handle-job
  fermata worker --server w2 --group main --group eu --max-jobs 4 -- python3 handle.py
  fermata worker --server w3 -- sh -c 'echo \"$FERMATA_JOB: $FERMATA_PARAMS\"'")]
pub(crate) struct WorkerArgs {
    #[command(flatten)]
    remote: RemoteArgs,
    /// Id to register as. A newer worker with the same id waits if this one is draining, and
    /// otherwise supersedes it, which kills its jobs [default with --event: the API key's worker, or an id unique to this process]
    #[arg(
        long,
        env = "FERMATA_SERVER",
        value_name = "ID",
        value_parser = id,
        required_unless_present = "events"
    )]
    server: Option<String>,
    /// Take only the jobs of this event, if its targets allow this worker; may be repeated. Workers
    /// without --event then get its jobs only through targets, until `fermata event release`
    #[arg(
        long = "event",
        env = "FERMATA_EVENTS",
        value_delimiter = ',',
        value_name = "EVENT",
        value_parser = id
    )]
    events: Vec<String>,
    /// Group that events can target; may be repeated
    #[arg(
        long = "group",
        env = "FERMATA_GROUPS",
        value_delimiter = ',',
        value_name = "GROUP",
        value_parser = id
    )]
    groups: Vec<String>,
    /// Maximum concurrent jobs, in units of job weight [default: the number of CPUs]
    #[arg(
        long,
        env = "FERMATA_MAX_JOBS",
        value_name = "NUMBER",
        value_parser = number(1..=WEIGHT_MAX)
    )]
    max_jobs: Option<u64>,
    #[command(flatten)]
    grace: GraceArgs,
    /// Time to wait during a drain before stopping the remaining jobs; 0 waits forever
    #[arg(
        long,
        env = "FERMATA_DRAIN_TIMEOUT_S",
        visible_alias = "drain-timeout",
        value_name = "DURATION",
        default_value_t = DRAIN_TIMEOUT_S_DEFAULT,
        value_parser = seconds(0..=DURATION_S_MAX)
    )]
    drain_timeout_s: u64,
    /// Requeue the jobs that this worker's shutdown or loss interrupts, without using their retries. With
    /// `false` they fail, and are retried if they have a retry limit
    #[arg(
        long,
        env = "FERMATA_REQUEUE_INTERRUPTED",
        value_name = "BOOL",
        action = ArgAction::Set,
        num_args = 0..=1,
        require_equals = true,
        default_value_t = true,
        default_missing_value = "true",
        hide_possible_values = true,
        value_parser = BoolishValueParser::new()
    )]
    requeue_interrupted: bool,
    /// Print the output of all jobs to stdout, with the job's id before each line
    #[arg(long, env = "FERMATA_ECHO", value_parser = BoolishValueParser::new())]
    echo: bool,
    /// Append a durable record of each job's start and end to this file, for audits
    #[arg(long, env = "FERMATA_JOURNAL", value_name = "FILE")]
    journal: Option<PathBuf>,
    #[command(flatten)]
    log: LogArgs,
    /// Command to run for each job
    #[arg(last = true, required = true, value_name = "COMMAND")]
    command: Vec<OsString>,
}

pub(crate) fn run(args: WorkerArgs) -> Result<(), CommandError> {
    let _log = args.log.start()?;
    check_executable(&args.command)?;
    raise_open_file_limit();
    open_files::check_available()?;
    let client = args.remote.client()?;
    let journal = args.journal.as_deref().map(Journal::open).transpose()?;
    let body = definition(&args);
    let spawner = Spawner::new(args.command, args.grace.time(), Watchdog::start()?);
    let echo = args.echo.then(Echo::start).transpose()?;
    let drain_timeout =
        (args.drain_timeout_s > 0).then(|| Duration::from_secs(args.drain_timeout_s));
    block_on(async {
        let mut signals = ShutdownSignals::new()?;
        notify::limit_start("waiting for the cluster");
        let worker_id = match args.server {
            Some(worker_id) => worker_id,
            None => tokio::select! {
                worker_id = default_id(&client) => worker_id?,
                _ = signals.next() => return Ok(()),
            },
        };
        let options = WorkerOptions {
            drain_timeout,
            // --grace-s already bounds each command.
            stop_timeout: None,
            ..WorkerOptions::new(&worker_id)
        };
        let worker = client
            .worker(options)
            .requeue_interrupted(args.requeue_interrupted);
        let handle = worker.handle();
        let execution = Execution {
            worker: worker_id,
            spawner,
            journal,
            echo: echo.clone(),
            fatal_error: watch::Sender::default(),
        };
        let mut working = Box::pin(async {
            let worked = work(&client, worker, body, execution).await;
            if let Some(echo) = &echo {
                echo.flush().await;
            }
            worked
        });
        let mut signal_count = 0_u32;
        loop {
            let signal = tokio::select! {
                worked = &mut working => return worked,
                signal = signals.next() => signal,
            };
            signal_count = signal_count.saturating_add(1);
            match signal_count {
                1 => {
                    info!(signal, "draining; signal again to kill running jobs");
                    notify::stopping();
                    handle.drain();
                }
                2 => {
                    warn!(
                        signal,
                        "killing running jobs; signal again to exit immediately"
                    );
                    handle.kill();
                }
                _ => return Err(CommandError::Interrupted),
            }
        }
    })
}

fn definition(args: &WorkerArgs) -> ServerDefinition {
    let mut body = ServerDefinition::default();
    (body.groups, body.max_jobs) = (args.groups.clone(), args.max_jobs);
    let events = BTreeSet::from_iter(args.events.iter().cloned());
    body.events = Some(Vec::from_iter(events));
    body
}

/// Registers the worker and executes jobs until a handle or the cluster stops it. Capacity
/// defaults to the number of CPUs. Dropping the future kills running jobs.
pub(crate) async fn work(
    client: &Client,
    worker: Worker,
    body: ServerDefinition,
    execution: Execution,
) -> Result<(), CommandError> {
    let mut handle = worker.handle();
    let context = Arc::new(Context::new(handle.clone()));
    let body = tokio::select! {
        registered = register(client, &execution.worker, body) => registered?,
        () = handle.told_to_end() => return Ok(()),
    };
    execution.spawner.prepare();
    notify::ready(&format!("registered as {}", execution.worker));
    let execution = Arc::new(execution);
    let (mut fatal_error, mut has_failed) = (execution.fatal_error.subscribe(), false);
    let executing = (Arc::clone(&execution), context);
    let execute = move |run| {
        let (execution, context) = executing.clone();
        async move { execution.execute(run, &context).await }
    };
    let mut working = std::pin::pin!(worker.reregister_as(body).run(execute));
    let departure = loop {
        tokio::select! {
            biased;
            lease = handle.lease_renewed() => execution.set_deadline(lease),
            Ok(()) = fatal_error.changed(), if !has_failed => {
                warn!("cannot execute any more jobs; draining");
                handle.drain();
                has_failed = true;
            }
            departed = &mut working => break departed?,
        }
    };
    if let Some(error) = execution.fatal_error.send_replace(None) {
        return Err(error);
    }
    match departure {
        Departure {
            stopped: 0,
            unreported: 0,
        } => Ok(()),
        Departure {
            stopped,
            unreported,
        } => Err(CommandError::DrainIncomplete {
            stopped,
            unreported,
        }),
    }
}

/// Registers the worker, retrying while the cluster is unreachable. A disabled worker stays
/// disabled. Returns the definition with its capacity.
async fn register(
    client: &Client,
    worker: &str,
    mut body: ServerDefinition,
) -> Result<ServerDefinition, CommandError> {
    let cpu_count = || std::thread::available_parallelism().map_or(1, NonZero::get);
    let cpu_count = || u64::try_from(cpu_count()).unwrap_or(1);
    let max_jobs = body.max_jobs.unwrap_or_else(cpu_count);
    body.max_jobs = Some(open_files::job_capacity(max_jobs));
    client.register_worker(worker, &body).await?;
    Ok(body)
}
