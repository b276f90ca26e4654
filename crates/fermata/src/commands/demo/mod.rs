//! `fermata demo`: shows that limits hold through a leader failure.
//!
//! Three nodes and two workers run as child processes on loopback, with durable state in a
//! temporary directory. Two events share a concurrency and rate limit under the key `salesforce`.
//! While jobs run, the demo kills the leader mid-window and restarts it. It then stops that node
//! gracefully, restarts it from sled and makes it the leader again.
//!
//! The progress display and the audit of that pool use only what workers and clients recorded, never
//! the cluster's own counters. [`recovery`] follows a refund in a second pool.
//!
//! # Caveats
//!
//! - Setting the wall clock during the demo disturbs its schedule, but not the cluster.
//! - If the demo gets SIGKILL, its child processes keep running.

mod cluster;
mod journal;
mod load;
mod progress;
mod recovery;

use std::io::BufReader;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use fermata_audit::{History, HistoryError, Report, check};
use fermata_client::ClientError;
use fermata_supervisor::ShutdownSignals;
use tokio::time::{Instant, sleep, timeout};

use crate::config::time::now_us;
use crate::error::CommandError;
use crate::output::printer::Printer;
use cluster::LocalCluster;
use journal::Journals;
use load::Load;
use progress::{Progress, Update, WindowStats};
use recovery::Recovery;

const KEY: &str = "salesforce";
/// Concurrency limit.
const AMOUNT: u64 = 5;
/// Starts per window.
const RATE: u64 = 30;
/// Windows are aligned to UTC.
const WINDOW_S: u32 = 10;
const WINDOW_US: i64 = WINDOW_S as i64 * 1_000_000;
/// Four windows' worth, so that jobs still wait at the last step.
const JOBS: usize = 120;
const DEMO_S_MAX: u64 = 240;
const POLL_MS: u64 = 100;
/// Delay before a closed window is printed, since workers record a job after its start is
/// committed.
const LINE_FINAL_US: i64 = 500_000;
const STEP_S_MAX: u64 = 30;

#[derive(Debug, clap::Args)]
pub(crate) struct DemoArgs {
    /// Random seed; each run prints the one it used
    #[arg(long, value_name = "NUMBER")]
    pub(crate) seed: Option<u64>,
    /// Keep the directory with the nodes' data and logs and the workers' journals
    #[arg(long)]
    pub(crate) keep: bool,
}

#[derive(Debug, thiserror::Error)]
pub(crate) enum DemoError {
    #[error("cannot {action}")]
    System {
        action: String,
        source: std::io::Error,
    },
    #[error("{name} exited unexpectedly; its log ends with:\n{log}")]
    Ended { name: String, log: String },
    #[error("timed out after {seconds} s waiting for {what}")]
    Timeout { what: String, seconds: u64 },
    #[error("cluster request failed")]
    Client(#[from] ClientError),
    #[error("cannot parse {}", path.display())]
    Journal { path: PathBuf, source: HistoryError },
    #[error("the audit failed")]
    AuditFailed,
    #[error("interrupted by a signal; all demo processes were stopped")]
    Interrupted,
}

/// Runs the demo and stops its processes, whether it succeeds or not.
pub(crate) fn run(args: &DemoArgs, printer: Printer) -> Result<(), CommandError> {
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .worker_threads(2)
        .enable_all()
        .build()
        .map_err(CommandError::cannot("start the runtime"))?;
    let seed = args
        .seed
        .unwrap_or_else(|| u64::from(std::process::id()) ^ now_us().unsigned_abs());
    let mut signals = runtime.block_on(async { ShutdownSignals::new() })?;
    let mut progress = Progress::new(printer);
    let mut cluster = LocalCluster::new().map_err(demo_failed)?;
    let ended = runtime.block_on(async {
        let scenario = timeout(
            Duration::from_secs(DEMO_S_MAX),
            run_scenario(&mut cluster, &mut progress, seed),
        );
        let ended = tokio::select! {
            ended = scenario => ended.unwrap_or_else(|_| Err(timed_out("the demo to finish", DEMO_S_MAX))),
            _ = signals.next() => Err(DemoError::Interrupted),
        };
        cluster.close().await;
        ended
    });
    let was_interrupted = matches!(ended, Err(DemoError::Interrupted));
    if args.keep || (ended.is_err() && !was_interrupted) {
        let directory = cluster.keep();
        progress.print(&Update::Kept { folder: &directory })?;
    }
    ended.map_err(demo_failed)
}

fn demo_failed(error: DemoError) -> CommandError {
    CommandError::Demo(Box::new(error))
}

fn timed_out(what: &str, seconds: u64) -> DemoError {
    DemoError::Timeout {
        what: what.to_owned(),
        seconds,
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Step {
    KillLeader,
    Restart,
    RestartFromSled,
    TransferLeadership,
}

/// Steps by their offset in microseconds from the first full window. Each falls mid-window, while
/// both rate and backlog remain.
const STEPS: [(i64, Step); 4] = [
    (2_000_000, Step::KillLeader),
    (WINDOW_US + 2_000_000, Step::Restart),
    (WINDOW_US + 5_000_000, Step::RestartFromSled),
    (2 * WINDOW_US + 2_000_000, Step::TransferLeadership),
];

async fn run_scenario(
    cluster: &mut LocalCluster,
    progress: &mut Progress,
    seed: u64,
) -> Result<(), DemoError> {
    let begun = Instant::now();
    progress.print_or_ignore(&Update::Opening { seed });
    cluster.start_nodes().await?;
    let load = Arc::new(Load::new(cluster.client()?, seed));
    load.define().await?;
    cluster.start_workers().await?;
    progress.print_or_ignore(&Update::Ready {
        folder: cluster.directory(),
        nodes: cluster.urls(),
        workers: cluster.workers(),
    });
    let submitting = tokio::spawn(Arc::clone(&load).submit_all());
    let watched = watch(cluster, progress, &load).await;
    submitting.abort();
    let recovery = watched?;
    let memory_kib = cluster.resident_kib_max();
    load.read_ends().await?;
    cluster.stop().await;
    progress.print_or_ignore(&Update::Done {
        jobs: JOBS,
        seconds: begun.elapsed().as_secs(),
        memory_mib: memory_kib.map(|kib| kib / 1_024),
    });
    let report = audit(cluster, &load)?;
    progress.print_or_ignore(&Update::Audit {
        report: &report,
        recovery: &recovery,
    });
    let is_complete = report.counts.accepted == u64::try_from(JOBS).unwrap_or(u64::MAX);
    if report.holds() && recovery.holds() && is_complete {
        Ok(())
    } else {
        Err(DemoError::AuditFailed)
    }
}

/// Prints progress and runs the scheduled steps until all jobs have finished.
async fn watch(
    cluster: &mut LocalCluster,
    progress: &mut Progress,
    load: &Load,
) -> Result<Recovery, DemoError> {
    let mut journals = Journals::new(cluster.journals());
    let mut window_us = now_us().div_euclid(WINDOW_US) * WINDOW_US;
    let first_us = window_us + WINDOW_US;
    let mut steps = STEPS.iter().copied().peekable();
    let (client, mut recovery) = (cluster.client()?, Recovery::default());
    // The first step replaces this with the node that it kills.
    let mut node = 0;
    progress.heading();
    loop {
        journals.read_new()?;
        cluster.check()?;
        load.check()?;
        cluster.measure();
        let now_us = now_us();
        let leader = cluster.leader().await;
        let line = |from_us| line(&journals, load, from_us, leader);
        if now_us >= window_us + WINDOW_US + LINE_FINAL_US {
            progress.print_or_ignore(&Update::Window(&line(window_us)));
            window_us += WINDOW_US;
        }
        let ended = journals.ended();
        if ended >= JOBS && load.accepted() >= JOBS && steps.peek().is_none() {
            progress.print_or_ignore(&Update::Window(&line(window_us)));
            return Ok(recovery);
        }
        progress.live(&line(now_us.div_euclid(WINDOW_US) * WINDOW_US));
        if let Some((_, step)) = steps.next_if(|(at_us, _)| now_us >= first_us + at_us) {
            match step {
                Step::KillLeader => {
                    recovery.fill_window(&client, progress).await?;
                    node = kill_leader(cluster, progress, load).await?;
                    recovery.follow_refund(&client, progress).await?;
                }
                Step::Restart => restart(cluster, progress, node).await?,
                Step::RestartFromSled => {
                    restart_from_sled(cluster, progress, node, &mut recovery).await?;
                }
                Step::TransferLeadership => {
                    transfer_leadership(cluster, progress, node).await?;
                    let count = recovery.read_restored_count(&client).await?;
                    progress.print_or_ignore(&Update::Restored { node, count });
                }
            }
        }
        sleep(Duration::from_millis(POLL_MS)).await;
    }
}

fn line(journals: &Journals, load: &Load, from_us: i64, leader: Option<u64>) -> WindowStats {
    let to_us = from_us + WINDOW_US;
    WindowStats {
        from_us,
        starts: journals.starts_within(from_us, to_us),
        running: journals.running(),
        at_once_max: journals.at_once_max(from_us, to_us),
        waiting: load.accepted().saturating_sub(journals.begun()),
        ended: journals.ended(),
        leader,
    }
}

/// Kills the leader, then waits for a new leader and a successful submission.
async fn kill_leader(
    cluster: &mut LocalCluster,
    progress: &mut Progress,
    load: &Load,
) -> Result<u64, DemoError> {
    let leader = until("a leader", async || cluster.leader().await).await?;
    let begun = Instant::now();
    cluster.kill(leader).await?;
    progress.print_or_ignore(&Update::Killed { node: leader });
    let next = until("a new leader", async || {
        cluster.leader().await.filter(|next| *next != leader)
    })
    .await?;
    let leads_after = begun.elapsed();
    let what = "a submission to succeed after the failover";
    let answered = until(what, async || load.answered_since(begun)).await?;
    progress.print_or_ignore(&Update::NewLeader {
        node: next,
        // Polling can notice the leader only after it has already accepted a submission.
        after_ms: leads_after.min(answered).as_millis(),
        launch_after_ms: answered.as_millis(),
    });
    Ok(leader)
}

/// Restarts the killed node from its data directory and waits for it to catch up.
async fn restart(
    cluster: &mut LocalCluster,
    progress: &mut Progress,
    node: u64,
) -> Result<(), DemoError> {
    let begun = Instant::now();
    cluster.restart(node)?;
    let entries = catch_up(cluster, node).await?;
    progress.print_or_ignore(&Update::Restarted {
        node,
        after_ms: begun.elapsed().as_millis(),
        entries,
    });
    Ok(())
}

/// A graceful stop saves the node's recovery state, so its next start need not replay the log.
async fn restart_from_sled(
    cluster: &mut LocalCluster,
    progress: &mut Progress,
    node: u64,
    recovery: &mut Recovery,
) -> Result<(), DemoError> {
    let applied = catch_up(cluster, node).await?;
    cluster.stop_node(node).await;
    let index = cluster.saved_index(node).await?;
    recovery.record_stop(applied, index);
    progress.print_or_ignore(&Update::Stopped { node, index });
    let begun = Instant::now();
    cluster.restart(node)?;
    catch_up(cluster, node).await?;
    let after_ms = begun.elapsed().as_millis();
    progress.print_or_ignore(&Update::RestartedFromSled { node, after_ms });
    Ok(())
}

/// Returns the node's applied index.
async fn catch_up(cluster: &LocalCluster, node: u64) -> Result<u64, DemoError> {
    until("the node to catch up", async || {
        cluster.caught_up(node).await
    })
    .await
}

async fn transfer_leadership(
    cluster: &LocalCluster,
    progress: &mut Progress,
    to: u64,
) -> Result<(), DemoError> {
    let from = until("a leader", async || cluster.leader().await).await?;
    let (begun, client) = (Instant::now(), cluster.client()?);
    until("a new leader", async || {
        // On a busy machine the transfer can time out, or another node can win the election.
        client.transfer(Some(to)).await.ok()?;
        cluster.leader().await.filter(|next| *next == to)
    })
    .await?;
    progress.print_or_ignore(&Update::LeadershipTransferred {
        from,
        to,
        after_ms: begun.elapsed().as_millis(),
    });
    Ok(())
}

/// Checks the client and worker histories against every invariant.
fn audit(cluster: &LocalCluster, load: &Load) -> Result<Report, DemoError> {
    let record = cluster.directory().join("clients.journal");
    load.write(&record)?;
    let mut history = History::default();
    for path in cluster.journals().into_iter().chain([record]) {
        let file = std::fs::File::open(&path).map_err(|source| DemoError::System {
            action: format!("read {}", path.display()),
            source,
        })?;
        let read = history.read(BufReader::new(file));
        read.map_err(|source| DemoError::Journal { path, source })?;
    }
    Ok(check(&history))
}

/// Polls until the closure returns a value or the step times out.
async fn until<T>(what: &str, mut poll: impl AsyncFnMut() -> Option<T>) -> Result<T, DemoError> {
    let ends = Instant::now() + Duration::from_secs(STEP_S_MAX);
    while Instant::now() < ends {
        if let Some(seen) = poll().await {
            return Ok(seen);
        }
        sleep(Duration::from_millis(POLL_MS / 10)).await;
    }
    Err(timed_out(what, STEP_S_MAX))
}
