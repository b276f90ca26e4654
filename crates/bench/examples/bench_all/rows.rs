//! The rows of the table: workloads, peers and targets.

use std::path::PathBuf;
use std::time::Duration;

use self::Target::{AtLeast, AtMost};
use crate::client::CLIENTS;
use crate::driver::{self, Call, Mode};
use crate::failover::Fault;
use crate::fermata::{Pools, Submissions};
use crate::load::Load;
use crate::options::{Options, Row};
use crate::sample::Sample;
use crate::{etcd, failover, fermata, flood, restart};

/// Concurrent batch requests: enough to saturate both systems, with short response times.
const BATCH_CLIENTS: usize = 16;
const BATCH_JOBS: u64 = 100;
const PEER_ROUND_TRIP: Duration = Duration::from_millis(20);
/// At that round trip, 16 batches in flight would cap the rate at 80,000 jobs a second.
const DISTANT_BATCH_CLIENTS: usize = 64;

const PER_SECOND: &[&str] = &["per second"];

/// A workload of fermata and the workload that it is compared with.
pub(crate) struct Comparison {
    pub(crate) title: String,
    /// What each value of a sample means. The peer may lack the last ones.
    pub(crate) metrics: &'static [&'static str],
    pub(crate) subject: Workload,
    pub(crate) peer: Workload,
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
    Submit(Submissions),
    DistantSubmission(Submissions),
    Library(Call, Mode),
    Failover(Fault),
    Flood,
    NoFlood,
    Restart,
    EtcdPut { clients: usize },
    EtcdFailover(Fault),
    ReleasedRestart,
}

/// A call of a fermata client, and its counterpart on Redis.
struct Pair {
    title: &'static str,
    calls: [Call; 2],
    targets: &'static [Target],
    /// Calls per second at which latency is measured. Both sides must sustain it.
    fixed_load: u32,
}

const NODE_SUBMIT: Pair = Pair {
    title: "Node.js `submit`",
    calls: [Call::NodeSubmit, Call::BullmqAdd],
    targets: &[AtLeast(2.0)],
    fixed_load: 2_000,
};
const NODE_TAKE: Pair = Pair {
    title: "Node.js `tryTake`, all identical",
    calls: [Call::NodeTake, Call::FlexibleConsume],
    targets: &[AtLeast(1.25)],
    fixed_load: 2_000,
};
const NODE_TENANT_TAKE: Pair = Pair {
    title: "Node.js `tryTake`, 1,009 tenants and varying costs",
    calls: [Call::NodeTenantTake, Call::FlexibleTenants],
    ..NODE_TAKE
};
const NODE_FAMILY_TAKE: Pair = Pair {
    title: "Node.js `tryTake`, sliding rates under a parent with a budget",
    calls: [Call::NodeFamilyTake, Call::FlexibleFamily],
    targets: &[],
    ..NODE_TAKE
};
const PYTHON_TAKE: Pair = Pair {
    title: "Python asyncio `try_take`",
    calls: [Call::PythonTake, Call::LimitsHit],
    targets: &[AtLeast(1.25)],
    fixed_load: 1_000,
};
const NODE_PERMIT: Pair = Pair {
    title: "Node.js permits, acquired and released",
    calls: [Call::NodePermit, Call::Semaphore],
    targets: &[AtLeast(1.0)],
    fixed_load: 500,
};
const NODE_METERED_PERMIT: Pair = Pair {
    title: "Node.js permits with a tenant, a cost, three rates and a settlement",
    calls: [Call::NodeMeteredPermit, Call::SemaphoreMetered],
    ..NODE_PERMIT
};

impl Pair {
    fn throughput(&self) -> Comparison {
        let workloads = self.calls.map(|call| library(call, CLIENTS, 1));
        let title = format!("{}, {CLIENTS} in flight", self.title);
        compare(&title, PER_SECOND, workloads, self.targets)
    }

    fn on_one_node(&self) -> Comparison {
        let workloads = self
            .calls
            .map(|call| Workload::Library(call, Mode::OneNode));
        compare(
            &format!("{}, one node", self.title),
            PER_SECOND,
            workloads,
            &[],
        )
    }

    fn one_at_a_time(&self, targets: &'static [Target]) -> Comparison {
        let title = format!("{}, one at a time", self.title);
        compare(
            &title,
            PER_SECOND,
            self.calls.map(|call| library(call, 1, 1)),
            targets,
        )
    }

    fn latency(&self) -> Comparison {
        let per_second = self.fixed_load;
        let mode = Mode::Latency { per_second };
        let workloads = self.calls.map(|call| Workload::Library(call, mode));
        let title = format!("{}, {per_second} a second", self.title);
        compare(&title, driver::LATENCY_METRICS, workloads, &[])
    }
}

fn compare(
    title: &str,
    metrics: &'static [&'static str],
    [subject, peer]: [Workload; 2],
    targets: &'static [Target],
) -> Comparison {
    Comparison {
        title: title.to_owned(),
        metrics,
        subject,
        peer,
        targets,
    }
}

const fn library(call: Call, clients: usize, batch: u64) -> Workload {
    Workload::Library(call, Mode::Throughput { clients, batch })
}

fn drain(calls: [Call; 2], at_once: usize, targets: &'static [Target]) -> Comparison {
    let worker = match calls[0] {
        Call::NodeWorker => "Node.js worker",
        Call::PythonProcesses => "Python worker with processes",
        _ => "Python worker",
    };
    let title = format!("{worker}, {at_once} empty jobs at once");
    compare(
        &title,
        PER_SECOND,
        calls.map(|call| library(call, at_once, 1)),
        targets,
    )
}

fn against_etcd(title: &str, submissions: Submissions, targets: &'static [Target]) -> Comparison {
    let clients = submissions.clients;
    let workloads = [Workload::Submit(submissions), Workload::EtcdPut { clients }];
    compare(title, PER_SECOND, workloads, targets)
}

fn against_add_bulk(title: &str, submissions: Submissions) -> Comparison {
    let peer = library(Call::BullmqAdd, submissions.clients, submissions.batch);
    let workloads = [Workload::Submit(submissions), peer];
    compare(title, PER_SECOND, workloads, &[AtLeast(7.0)])
}

fn against_etcd_failover(title: &str, fault: Fault, targets: &'static [Target]) -> Comparison {
    let title = format!("{title} to the next accepted launch");
    let workloads = [Workload::Failover(fault), Workload::EtcdFailover(fault)];
    compare(&title, &["ms"], workloads, targets)
}

impl Row {
    /// None for the latency sweep, which has a table of its own.
    pub(crate) fn comparisons(self) -> Vec<Comparison> {
        let single = Submissions::SINGLE;
        let clients = |clients, submissions| Submissions {
            clients,
            ..submissions
        };
        let batch = Submissions {
            batch: BATCH_JOBS,
            ..clients(BATCH_CLIENTS, single)
        };
        let minimal = |submissions| Submissions {
            minimal: true,
            ..submissions
        };
        let pools = |pools| Submissions { pools, ..single };
        vec![match self {
            Row::NodeSubmit => NODE_SUBMIT.throughput(),
            Row::NodeTake => NODE_TAKE.throughput(),
            Row::NodeTenantTake => NODE_TENANT_TAKE.throughput(),
            Row::NodeLoneTake => NODE_TENANT_TAKE.one_at_a_time(&[AtLeast(0.33)]),
            Row::PythonTake => PYTHON_TAKE.throughput(),
            Row::NodePermit => NODE_PERMIT.throughput(),
            Row::NodeMeteredPermit => NODE_METERED_PERMIT.throughput(),
            Row::NodeFamilyTake => NODE_FAMILY_TAKE.throughput(),
            Row::NodeContended => compare(
                "Node.js permits, 20 slots, 256 callers and 50 ms of work",
                driver::CONTENTION_METRICS,
                [Call::NodeContended, Call::SemaphoreContended]
                    .map(|call| Workload::Library(call, Mode::Contention)),
                &[],
            ),
            Row::OneNode => return vec![NODE_TENANT_TAKE.on_one_node(), NODE_PERMIT.on_one_node()],
            Row::Single => {
                against_etcd("Single launches, 256 connections", single, &[AtLeast(2.2)])
            }
            Row::SingleMinimal => {
                let title = "Single launches, `return=minimal`";
                against_etcd(title, minimal(single), &[AtLeast(2.2)])
            }
            Row::Batch => against_add_bulk("Jobs in batches of 100, 16 connections", batch),
            Row::BatchMinimal => {
                against_add_bulk("Jobs in batches of 100, `return=minimal`", minimal(batch))
            }
            Row::BatchDistant => {
                let title = "Jobs in batches of 100, 20 ms between nodes, 64 connections";
                let batch = clients(DISTANT_BATCH_CLIENTS, batch);
                let workloads = [Workload::DistantSubmission(batch), Workload::Submit(batch)];
                compare(title, PER_SECOND, workloads, &[])
            }
            Row::OneConnection => {
                let title = "Single launches, one connection";
                against_etcd(title, clients(1, single), &[AtLeast(1.5)])
            }
            Row::HotPool => against_etcd("One hot pool with a rate", pools(Pools::Rated), &[]),
            Row::ManyPools => against_etcd("1,000 pools", pools(Pools::Many), &[]),
            Row::PythonWorker => {
                return vec![
                    drain([Call::PythonWorker, Call::Celery], 10, &[AtLeast(2.0)]),
                    drain([Call::PythonWorker, Call::Dramatiq], 10, &[]),
                    drain([Call::PythonWorker, Call::Dramatiq], 100, &[]),
                ];
            }
            Row::PythonProcesses => {
                return vec![
                    drain([Call::PythonProcesses, Call::Celery], 10, &[AtLeast(2.0)]),
                    compare(
                        "Python worker with processes, two CPU-bound jobs at once against one",
                        PER_SECOND,
                        [2, 1].map(|at_once| library(Call::PythonComputing, at_once, 1)),
                        // Two jobs may take 1.3 times as long as one.
                        &[AtLeast(1.54)],
                    ),
                ];
            }
            Row::NodeWorker => {
                let calls = [Call::NodeWorker, Call::BullmqWorker];
                return vec![drain(calls, 10, &[AtLeast(0.33)]), drain(calls, 100, &[])];
            }
            Row::Failover => against_etcd_failover("Killed leader", Fault::Kill, &[AtMost(0.8)]),
            Row::Frozen => against_etcd_failover("Frozen leader", Fault::Freeze, &[AtMost(1.0)]),
            Row::ClientLatency => {
                let pairs = [NODE_TENANT_TAKE, NODE_PERMIT, NODE_SUBMIT, PYTHON_TAKE];
                return pairs.iter().map(Pair::latency).collect();
            }
            Row::Flood => compare(
                "Launches beside denied takes",
                flood::METRICS,
                [Workload::Flood, Workload::NoFlood],
                &[],
            ),
            Row::Restart => compare(
                "Node with a backlog",
                restart::METRICS,
                [Workload::Restart, Workload::ReleasedRestart],
                &[AtMost(0.4), AtMost(0.7), AtMost(0.7)],
            ),
            Row::Latency => return Vec::new(),
        }]
    }
}

impl Workload {
    /// Its name as the peer of a row.
    pub(crate) fn peer_name(self) -> &'static str {
        match self {
            Self::Library(call, _) => call.system(),
            Self::EtcdPut { .. } | Self::EtcdFailover(_) => "etcd",
            Self::Submit(_) => "on loopback",
            Self::NoFlood => "without them",
            Self::ReleasedRestart => "released binary",
            _ => "fermata",
        }
    }

    /// Starts fresh servers, takes one sample and stops them.
    pub(crate) async fn measure(self, options: &Options) -> Sample {
        let duration = options.duration();
        let closed = Load::Closed(duration);
        match self {
            Self::Submit(submissions) => fermata::measure(submissions, closed).await,
            Self::DistantSubmission(submissions) => {
                fermata::measure_distant(submissions, closed, PEER_ROUND_TRIP).await
            }
            Self::Library(call, mode) => call.measure(mode, duration).await,
            Self::Failover(fault) => failover::measure_fermata(fault, options.kills).await,
            Self::Flood => flood::measure(true, duration).await,
            Self::NoFlood => flood::measure(false, duration).await,
            Self::Restart => restart::measure(&fermata_e2e::binary(), options.jobs).await,
            Self::EtcdPut { clients } => etcd::measure(clients, closed).await,
            Self::EtcdFailover(fault) => failover::measure_etcd(fault, options.kills).await,
            Self::ReleasedRestart => {
                let binary = std::env::var_os("FERMATA_RELEASED_BIN").map(PathBuf::from);
                restart::measure(&binary.expect("FERMATA_RELEASED_BIN is set"), options.jobs).await
            }
        }
    }
}
