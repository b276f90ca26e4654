//! The command line.

use std::path::PathBuf;
use std::time::Duration;

use clap::{Parser, ValueEnum};

/// The arguments of `scripts/bench/all`, with its defaults filled in.
#[derive(Parser)]
pub(crate) struct Options {
    #[arg(long)]
    pub(crate) rounds: usize,
    #[arg(long)]
    pub(crate) seconds: u64,
    #[arg(long)]
    pub(crate) jobs: u64,
    #[arg(long)]
    pub(crate) kills: usize,
    #[arg(long)]
    pub(crate) plot: Option<PathBuf>,
    #[arg(required = true)]
    pub(crate) rows: Vec<Row>,
}

impl Options {
    pub(crate) fn duration(&self) -> Duration {
        Duration::from_secs(self.seconds)
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, ValueEnum)]
pub(crate) enum Row {
    NodeTenantTake,
    NodeFamilyTake,
    NodePermit,
    NodeMeteredPermit,
    NodeContended,
    OneNode,
    NodeLoneTake,
    NodeTake,
    NodeSubmit,
    PythonTake,
    Single,
    SingleMinimal,
    Batch,
    BatchMinimal,
    BatchDistant,
    OneConnection,
    HotPool,
    ManyPools,
    PythonWorker,
    PythonProcesses,
    NodeWorker,
    Failover,
    Frozen,
    ClientLatency,
    Flood,
    Restart,
    Latency,
}
