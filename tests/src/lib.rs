//! The harness of the end-to-end tests, which run real `fermata` processes on Linux.
//!
//! A [`Cluster`] is a set of node processes that a test can kill, pause and restart. A [`Worker`]
//! is a worker process with a journal. A [`Recorder`] submits jobs, records requests and
//! responses, and audits them together with the journals. [`http`] and [`Api`] send raw requests to
//! one node.
//!
//! Tests wait only with [`wait_for`]. Each cluster has its own loopback address, so a restarted
//! node finds its ports free. A failed test keeps its directory and prints the path. [`binary`]
//! finds the binary under test.

#![forbid(unsafe_code)]

mod api;
mod chaos;
pub mod clock;
mod cluster;
mod directory;
pub mod disk;
pub mod fleet;
pub mod http;
mod load_average;
pub mod namespaces;
mod ports;
mod process;
mod rated_pool;
mod recorder;
mod seed;
mod slot;
mod soak;
mod wait;
mod worker;

pub use api::{Api, job_status};
pub use chaos::{
    ChaosOptions, ChaosReport, DelayedPeers, FaultScenario, NetworkScenario, chaos, secure_chaos,
};
pub use cluster::{BOOTSTRAP_KEY, Cluster, ClusterOptions, Host, Node, Security};
pub use directory::{copy_directory, last_log_file, read_files};
pub use load_average::load_average;
pub use ports::free_addresses;
pub use process::{Exit, Process, binary};
pub use rated_pool::{RatedPool, long_window_s};
pub use recorder::Recorder;
pub use seed::seed;
pub use slot::Slot;
pub use soak::{SoakOptions, SoakReport, soak};
pub use wait::{DEADLINE, now_us, wait_for};
pub use worker::{Worker, WorkerOptions, sleep_job};
