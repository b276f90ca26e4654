//! The nodes, workers and load of a scenario, with their network, disks and clocks.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use fermata_api::audit::AuditAction;
use fermata_api::query::PageQuery;
use fermata_api::settings::Settings;
use fermata_client::{Client, ClientOptions};
use rand::SeedableRng;
use rand::rngs::StdRng;
use rand::seq::IndexedRandom;
use serde_json::json;

use super::load::{Load, RESET_POOL};
use super::{ChaosReport, FaultScenario, clocks, resets, workers};
use crate::clock::WallClock;
use crate::disk::SmallDisk;
use crate::fleet::Fleet;
use crate::namespaces::Network;
use crate::wait::DEADLINE;
use crate::{Cluster, ClusterOptions, Host, WorkerOptions};

pub(super) const NODES: u8 = 3;
/// Capacity of a worker.
const MAX_JOBS: u64 = 8;
/// Request and worker timeout. Short, because some nodes will never respond, but long enough for
/// a worker to outlast an election.
const TIMEOUT_S: u64 = 2;
/// Longer than a write that waits for two syncs of 2 s.
const SLOW_DISK_TIMEOUT_S: u64 = 10;
/// Successful submissions between rounds.
const RECOVERY_SUBMISSIONS: u32 = 6;
/// Enough for two log segments and the snapshots.
const DISK_BYTES: u64 = 128 << 20;
/// The page size for reading the audit log.
const AUDIT_PAGE: u32 = 1_000;
/// The longest allowed retention of finished jobs.
const RETENTION_S: u64 = 366 * 86_400;

static TESTBEDS: AtomicU32 = AtomicU32::new(1);

/// Fields drop in order, so processes end before their disks and network are removed.
pub(super) struct Testbed {
    pub(super) load: Load,
    pub(super) fleet: Fleet,
    pub(super) cluster: Cluster,
    pub(super) client: Client,
    pub(super) clocks: Vec<WallClock>,
    pub(super) disks: Vec<SmallDisk>,
    network: Option<Network>,
    pub(super) random: StdRng,
    /// Distinguishes the testbeds of one process.
    number: u32,
    loses_workers: bool,
    injected: BTreeMap<String, u64>,
}

impl Testbed {
    pub(super) async fn for_scenario(scenario: FaultScenario, seed: u64) -> Self {
        let directory = tempfile::tempdir().expect("a temporary directory");
        let network = matches!(
            scenario,
            FaultScenario::CutLeader
                | FaultScenario::CutFollower
                | FaultScenario::CutOneWay
                | FaultScenario::CutInbound
                | FaultScenario::CutWorker
        )
        .then(|| Network::new(NODES));
        let disks = match scenario {
            FaultScenario::FullDisk | FaultScenario::AllDisksFull => small_disks(directory.path()),
            _ => Vec::new(),
        };
        let clocks: Vec<WallClock> = match scenario {
            FaultScenario::ClockSteps | FaultScenario::WrongDate => (1..=NODES)
                .map(|node| WallClock::new(directory.path(), &format!("node-{node}")))
                .collect(),
            _ => Vec::new(),
        };
        let mut options = ClusterOptions::default();
        if let Some(network) = &network {
            options.hosts = network.hosts();
            options.flags = vec!["--insecure".to_owned()];
        } else {
            let shared = Host::loopback();
            options.hosts = vec![shared; NODES.into()];
        }
        for (host, clock) in options.hosts.iter_mut().zip(&clocks) {
            host.environment = clock.environment();
        }
        let mut cluster = Cluster::start_in(directory, options).await;
        if scenario == FaultScenario::ReplaceDisks {
            cluster.share_join_list().await;
        }
        let timeout_s = match scenario {
            FaultScenario::SlowDisk => SLOW_DISK_TIMEOUT_S,
            _ => TIMEOUT_S,
        };
        let testbed = Self::start(cluster, timeout_s, Some(scenario), seed).await;
        Self {
            clocks,
            disks,
            network,
            ..testbed
        }
    }

    pub(super) async fn secured(scenario: FaultScenario, seed: u64) -> Self {
        let mut cluster = Cluster::secured(NODES.into()).await;
        if scenario == FaultScenario::ReplaceDisks {
            cluster.share_join_list().await;
        }
        Self::start(cluster, TIMEOUT_S, Some(scenario), seed).await
    }

    /// Starts workers and load on a running cluster.
    pub(super) async fn start(
        cluster: Cluster,
        timeout_s: u64,
        scenario: Option<FaultScenario>,
        seed: u64,
    ) -> Self {
        let colocate = scenario == Some(FaultScenario::CutWorker);
        let loses_workers = colocate
            || matches!(
                scenario,
                Some(FaultScenario::KillWorker | FaultScenario::PauseWorker)
            );
        let mut builder = cluster.client_builder().options(ClientOptions {
            deadline: DEADLINE,
            answer_timeout: Duration::from_secs(timeout_s),
            ..ClientOptions::default()
        });
        if cluster.is_secured() {
            // Unlike the bootstrap key, a replicated one depends on each node's state.
            let request = json!({"id": "load", "role": "admin"});
            builder = builder.api_key(cluster.create_key(request).await.1);
        }
        let client = builder.build().expect("a client");
        let settings = Settings {
            server_timeout_s: timeout_s,
            job_timeout_s: 2 * timeout_s,
            // Jobs are read at the end, and clocks may have stepped days on by then.
            retention_s: RETENTION_S,
            ..Settings::default()
        };
        client.put_settings(&settings).await.expect("settings");
        let number = TESTBEDS.fetch_add(1, Ordering::Relaxed);
        let mut fleet = Fleet::new(cluster.directory());
        for node in 1..=NODES {
            let pair = workers::pair(&worker(node.into(), number));
            for worker_id in &pair[..if loses_workers { 2 } else { 1 }] {
                let mut host = colocate.then(|| cluster.node(node.into()).host.clone());
                if cluster.is_secured() {
                    let request = json!({"id": worker_id, "role": "worker", "server": worker_id});
                    host = Some(cluster.client_host(&cluster.create_key(request).await.1));
                }
                let mut options = WorkerOptions {
                    max_jobs: MAX_JOBS,
                    host,
                    ..WorkerOptions::sleeping(worker_id, cluster.urls())
                };
                if loses_workers {
                    workers::configure(&mut options, cluster.directory());
                }
                fleet.start(options);
            }
        }
        fleet.wait_until_online(&client).await;
        let load = Load::start(&cluster, &client, seed).await;
        Self {
            load,
            fleet,
            cluster,
            client,
            clocks: Vec::new(),
            disks: Vec::new(),
            network: None,
            random: StdRng::seed_from_u64(seed),
            number,
            loses_workers,
            injected: BTreeMap::new(),
        }
    }

    /// Counts an injected fault.
    pub(super) fn count_fault(&mut self, what: &str) {
        *self.injected.entry(what.to_owned()).or_default() += 1;
    }

    /// Waits for a leader and [`RECOVERY_SUBMISSIONS`] submissions.
    pub(super) async fn wait_for_recovery(&mut self) {
        self.cluster.leader().await;
        self.load.wait_for_progress(RECOVERY_SUBMISSIONS).await;
    }

    /// Waits until submissions succeed despite the fault.
    pub(super) async fn wait_for_progress(&mut self) {
        self.load.wait_for_progress(2).await;
    }

    pub(super) fn network(&self) -> &Network {
        self.network.as_ref().expect("a scenario with a network")
    }

    /// The id of the worker on a node's host.
    pub(super) fn worker_on_host(&self, node: u64) -> String {
        worker(node, self.number)
    }

    pub(super) fn node_ids(&self) -> Vec<u64> {
        self.cluster.nodes().iter().map(|node| node.id).collect()
    }

    /// A random node.
    pub(super) fn any_node(&mut self) -> u64 {
        *self.node_ids().choose(&mut self.random).expect("nodes")
    }

    /// All nodes except one.
    pub(super) fn others(&self, except: u64) -> Vec<u64> {
        let nodes = self.cluster.nodes().iter().map(|node| node.id);
        nodes.filter(|node| *node != except).collect()
    }

    /// Shuts everything down and runs the checks.
    pub(super) async fn finish<S>(mut self, scenario: S) -> ChaosReport<S> {
        let (jobs, cancels, resets) = self.load.end().await;
        let reset_indexes = self.reset_indexes().await;
        let nodes = self.node_ids();
        let workers = self.fleet.stop(DEADLINE).await;
        let mut failures = Vec::new();
        for node in nodes {
            let exit = self.cluster.stop(node).await;
            if !exit.status.success() {
                failures.push(format!("node {node}: {exit}"));
            }
        }
        let recorder = &self.load.recorder;
        for disturbed in workers.disturbed {
            recorder.disturbed(disturbed);
        }
        let audit = recorder.audit(workers.journals.iter().map(PathBuf::as_path));
        failures.extend(resets::check(&workers.begins, &reset_indexes));
        failures.extend(clocks::check(&workers.begins));
        if self.loses_workers {
            failures.extend(workers::check(&jobs, &workers.begins));
        }
        let left = workers.leftover_processes.into_iter();
        failures.extend(left.map(|process| format!("leftover process: {process}")));
        let passed = audit.holds() && failures.is_empty();
        let kept = (!passed).then(|| {
            recorder.save(&self.cluster.directory().join("clients.jsonl"));
            self.cluster.keep_directory()
        });
        // Unmount before the directory is removed.
        drop(self.disks);
        ChaosReport {
            scenario,
            audit,
            injected: self.injected,
            cancels,
            resets,
            failures,
            kept,
        }
    }

    /// The log indexes of the window resets.
    async fn reset_indexes(&self) -> Vec<u64> {
        let mut indexes = Vec::new();
        let mut query = PageQuery {
            limit: Some(AUDIT_PAGE),
            ..PageQuery::default()
        };
        loop {
            let page = self.client.audit(&query).await.expect("the audit log");
            let resets = page.items.iter().filter(|record| {
                record.action == AuditAction::ResetWindow
                    && record.target.as_deref() == Some(RESET_POOL)
            });
            indexes.extend(resets.map(|record| record.index));
            query.after = page.after;
            if query.after.is_none() {
                return indexes;
            }
        }
    }
}

/// A worker id that is unique on this machine.
fn worker(node: u64, testbed: u32) -> String {
    format!("w{node}-{}-{testbed}", std::process::id())
}

fn small_disks(directory: &Path) -> Vec<SmallDisk> {
    let nodes = (1..=NODES).map(|node| directory.join(format!("node-{node}")));
    nodes
        .map(|data| SmallDisk::mount(&data, DISK_BYTES))
        .collect()
}
