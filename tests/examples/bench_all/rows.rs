//! The rows of the table: workloads, peers and targets.

use std::path::PathBuf;

use clap::ValueEnum;

use crate::fermata::{Launches, Pools};
use crate::load::Load;
use crate::sample::Sample;
use crate::{Options, bullmq, cycle, etcd, failover, fermata, restart};

/// Concurrent single requests.
pub(crate) const CLIENTS: usize = 256;
/// Concurrent batch requests: enough to saturate both systems, with short response times.
const BATCH_CLIENTS: usize = 16;
const BATCH_JOBS: u64 = 100;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, ValueEnum)]
pub(crate) enum Row {
    Single,
    SingleMinimal,
    Batch,
    BatchMinimal,
    OneConnection,
    HotPool,
    ManyPools,
    Cycle,
    Failover,
    Restart,
    Latency,
}

/// A workload of fermata and the workloads that it is compared with.
pub(crate) struct Comparison {
    pub(crate) title: &'static str,
    /// What each value of a sample means.
    pub(crate) metrics: &'static [&'static str],
    pub(crate) subject: Workload,
    pub(crate) peers: Vec<Peer>,
}

pub(crate) struct Peer {
    pub(crate) workload: Workload,
    /// One for each metric, or none.
    pub(crate) targets: &'static [Target],
}

/// A bound on fermata's value divided by the peer's.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Target {
    AtLeast(f64),
    AtMost(f64),
}

#[derive(Clone, Copy, Debug)]
pub(crate) enum Workload {
    Launch(Launches),
    Cycle,
    Failover,
    Restart,
    EtcdPut { clients: usize },
    EtcdFailover,
    BullmqAdd { clients: usize, batch: u64 },
    BullmqCycle,
    ReleasedRestart,
}

impl Row {
    /// `None` for the latency sweep, which has a table of its own.
    pub(crate) fn comparison(self) -> Option<Comparison> {
        use Target::{AtLeast, AtMost};

        let peer = |workload, targets| Peer { workload, targets };
        let etcd = |clients, targets| peer(Workload::EtcdPut { clients }, targets);
        let bullmq =
            |clients, batch, targets| peer(Workload::BullmqAdd { clients, batch }, targets);
        let launch = |title, launches, peers| Comparison {
            title,
            metrics: &["per second"],
            subject: Workload::Launch(launches),
            peers,
        };
        let single = Launches::SINGLE;
        let single_peers = vec![
            etcd(CLIENTS, &[AtLeast(3.0)]),
            bullmq(CLIENTS, 1, &[AtLeast(1.5)]),
        ];
        let batch = Launches {
            clients: BATCH_CLIENTS,
            batch: BATCH_JOBS,
            ..single
        };
        let batch_peers = vec![bullmq(BATCH_CLIENTS, BATCH_JOBS, &[AtLeast(7.0)])];
        let minimal = |launches| Launches {
            minimal: true,
            ..launches
        };
        let pools = |pools| Launches { pools, ..single };
        Some(match self {
            Row::Single => launch("Single launches, 256 connections", single, single_peers),
            Row::SingleMinimal => launch(
                "Single launches, `return=minimal`",
                minimal(single),
                single_peers,
            ),
            Row::Batch => launch("Jobs in batches of 100, 16 connections", batch, batch_peers),
            Row::BatchMinimal => launch(
                "Jobs in batches of 100, `return=minimal`",
                minimal(batch),
                batch_peers,
            ),
            Row::OneConnection => {
                let launches = Launches {
                    clients: 1,
                    ..single
                };
                launch(
                    "Single launches, one connection",
                    launches,
                    vec![etcd(1, &[AtLeast(1.5)])],
                )
            }
            Row::HotPool => launch(
                "One hot pool with a rate",
                pools(Pools::Rated),
                vec![etcd(CLIENTS, &[])],
            ),
            Row::ManyPools => launch("1,000 pools", pools(Pools::Many), vec![etcd(CLIENTS, &[])]),
            Row::Cycle => Comparison {
                title: "Whole cycles",
                metrics: &["per second"],
                subject: Workload::Cycle,
                peers: vec![peer(Workload::BullmqCycle, &[AtLeast(1.5)])],
            },
            Row::Failover => Comparison {
                title: "Killed leader to the next accepted launch",
                metrics: &["ms"],
                subject: Workload::Failover,
                peers: vec![peer(Workload::EtcdFailover, &[AtMost(0.8)])],
            },
            Row::Restart => Comparison {
                title: "Node with a backlog",
                metrics: restart::METRICS,
                subject: Workload::Restart,
                peers: vec![peer(
                    Workload::ReleasedRestart,
                    &[AtMost(0.4), AtMost(0.7), AtMost(0.7)],
                )],
            },
            Row::Latency => return None,
        })
    }
}

impl Workload {
    pub(crate) fn system(self) -> &'static str {
        match self {
            Self::Launch(_) | Self::Cycle | Self::Failover | Self::Restart => "fermata",
            Self::EtcdPut { .. } | Self::EtcdFailover => "etcd",
            Self::BullmqAdd { .. } | Self::BullmqCycle => "BullMQ",
            Self::ReleasedRestart => "released binary",
        }
    }

    /// Starts fresh servers, takes one sample and stops them.
    pub(crate) async fn measure(self, options: &Options) -> Sample {
        let duration = options.duration();
        match self {
            Self::Launch(launches) => fermata::measure(launches, Load::Closed(duration)).await,
            Self::Cycle => cycle::measure(duration).await,
            Self::Failover => failover::measure_fermata(options.kills).await,
            Self::Restart => restart::measure(&fermata_e2e::binary(), options.jobs).await,
            Self::EtcdPut { clients } => etcd::measure(clients, Load::Closed(duration)).await,
            Self::EtcdFailover => failover::measure_etcd(options.kills).await,
            Self::BullmqAdd { clients, batch } => {
                bullmq::measure_adds(clients, batch, duration).await
            }
            Self::BullmqCycle => bullmq::measure_cycles(duration).await,
            Self::ReleasedRestart => {
                let binary = std::env::var_os("FERMATA_RELEASED_BIN").map(PathBuf::from);
                restart::measure(&binary.expect("FERMATA_RELEASED_BIN is set"), options.jobs).await
            }
        }
    }
}
