//! Workers: poll for jobs, confirm and execute them, and report their results.
//!
//! You supply the executor, an async function from a [`Run`] to an [`Ending`]. The worker
//! guarantees the following:
//!
//! - An attempt runs at most once, and only after the cluster has confirmed it: on the worker's request,
//!   or together with the previous job's completion (S238). Duplicate offers are recognized by job and log position (S13, S14).
//! - A completion is reported until it is acknowledged. The cluster drops the invalid parts of its
//!   [report](Run::report), and the worker logs them.
//! - An attempt succeeds only if the cluster has all the children that it [spawned](Run::spawn).
//! - The lease counts from when the last successful poll was *sent* (S41). Executors are asked to
//!   stop shortly before it expires, and dropped when it does.
//! - An executor that ignores an urgent stop for [`STOP_TIME_MAX`] is dropped, so it cannot block a
//!   shutdown or the job's next attempt.
//! - A [`WorkerHandle`] or the cluster can start a drain. The worker then accepts no new jobs,
//!   finishes the running ones and leaves, so the cluster need not wait for its lease.
//! - A job runs at least once. If the worker is killed, loses its lease or stops the job to shut down,
//!   the job is [requeued](Worker::requeue_interrupted). A job that must not run twice
//!   [declines](Run::decline_retry) that.
//! - An executor that returns 0 without having received a stop has succeeded, even after a time limit
//!   or a cancellation. One that has received a stop never succeeds ([`Stop::exit_code`]).
//! - A response whose lease has already expired, for example after a pause, is ignored.
//!
//! Up to two polls are in flight. A long poll waits for updates, and a second poll sends
//! confirmations, declines and completions immediately. Reports therefore never wait for the long poll or
//! interrupt it.
//!
//! ```no_run
//! use fermata_client::Client;
//! use fermata_client::api::servers::ServerDefinition;
//! use fermata_client::worker::{Ending, Run, WorkerOptions};
//!
//! # async fn handle(_: Run) -> Ending { Ending::default() }
//! # async fn example() -> Result<(), Box<dyn std::error::Error>> {
//! let client = Client::connect(["http://127.0.0.1:7400"])?;
//! // Register the server, unless an operator has already done so.
//! let mut server = ServerDefinition::default();
//! server.groups = vec!["main".to_owned()];
//! server.max_jobs = Some(4);
//! client.register_worker("w1", &server).await?;
//! let worker = client.worker(WorkerOptions::new("w1")).reregister_as(server);
//! let ends = worker.handle();
//! tokio::spawn(async move {
//!     if tokio::signal::ctrl_c().await.is_ok() {
//!         ends.drain();
//!     }
//!     // Ctrl-C no longer terminates the process, so handle a second one too.
//!     if tokio::signal::ctrl_c().await.is_ok() {
//!         ends.kill();
//!     }
//! });
//! worker.run(handle).await?;
//! # Ok(()) }
//! ```
//!
//! # Caveats
//!
//! - The lease uses the monotonic clock, which stops during system suspend.
//! - An executor must clean up when dropped; use `kill_on_drop` for child processes. An executor
//!   that blocks its thread cannot be dropped.

mod children;
mod decline;
mod execution;
mod handle;
mod log;
mod protocol;
mod run;
mod shutdown;

pub use children::RunError;
pub use handle::{Departure, LeaseEnd, Worker, WorkerError, WorkerHandle, WorkerOptions};
pub use log::JobLog;
pub use run::{CODE_KILLED, Ending, Run, RunControl, STOP_TIME_MAX, Stop, StopSignal};
pub use shutdown::REPORT_TIME_MAX;
