//! Sets up one run, steps through it and reports the result.

use crate::clock::SimClock;
use crate::disk::Disk;
use crate::faults::{self, Cluster, Fault, Faults};
use crate::invariants::{Observer, Replay};
use crate::network::Network;
use crate::node::{Binary, Node};
use crate::peers::Peers;
use crate::protocol::{Request, Response, send, send_to_node};
use crate::scenario::Scenario;
use crate::trace::{EventKind, Trace};
use crate::users::{self, User};
use crate::worker::Worker;
use crate::{availability, commands, latency, linearizability, partial_failures, quotas};
use fermata_audit::Record;
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use std::process::ExitCode;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;
use tokio::sync::mpsc;
use turmoil::Sim;

/// The last node may be removed during a run.
pub(crate) const NODES: u64 = 4;
pub(crate) const WORKERS: u64 = 3;
/// Clients that submit jobs for workers, and clients that run their own.
const USERS: u64 = 3;
const CALLERS: u64 = 2;
/// Clients whose operations are checked for linearizability.
const LINEARIZABLE_CLIENTS: u64 = 3;
/// Clients that read jobs from any node.
const READERS: u64 = 2;
/// The longest latency of a healthy link.
pub(crate) const LATENCY_MAX: Duration = Duration::from_millis(4);
/// The time of the first fault.
const FAULTS_BEGIN: Duration = Duration::from_secs(4);
/// No fault begins after this time.
const FAULTS_END: Duration = Duration::from_secs(40);
/// The same in the `quotas` and `commands` scenarios, whose faults are more frequent.
const QUOTAS_FAULTS_END: Duration = Duration::from_secs(30);
/// The same in the `schedules` scenario. A minute begins after 20 s, and the next after 80 s.
const SCHEDULES_FAULTS_END: Duration = Duration::from_secs(84);
/// How long its workload continues, so that a run which no leader fires is noticed.
const SCHEDULES_WORKLOAD: Duration = Duration::from_secs(100);
/// The same in the `formation` scenario, whose faults begin at once.
const FORMATION_FAULTS_END: Duration = Duration::from_secs(5);
/// How long its workload continues, so that the last faults are repaired.
const FORMATION_WORKLOAD: Duration = Duration::from_secs(12);
/// The time limit of a run.
const DEADLINE: Duration = Duration::from_secs(120);

/// The capacity of the queue of admin requests.
const ADMIN_REQUESTS_MAX: usize = 64;

const ADMIN_TIMEOUT: Duration = Duration::from_secs(2);

/// Runs one seed and prints the result.
pub(crate) fn run(scenario: Scenario, seed: u64, prints: bool, steps: &AtomicU64) -> ExitCode {
    let mut run = Run::new(scenario, seed, prints, steps);
    run.start_nodes();
    let result = match scenario.round_trip() {
        Some(round_trip) => availability::check(&mut run, round_trip),
        None if scenario == Scenario::Formation => run
            .inject_random_faults()
            .and_then(|()| availability::wait_for_cluster(&mut run).map(drop)),
        None if scenario == Scenario::Latency => latency::check(&mut run),
        None if scenario == Scenario::PartialFailures => partial_failures::check(&mut run),
        None => run.inject_random_faults(),
    };
    if let Err(error) = result {
        run.cluster
            .observer
            .violate(format!("simulation stopped: {error}"));
    }
    run.report()
}

/// A simulation in progress.
pub(crate) struct Run<'a> {
    pub(crate) scenario: Scenario,
    pub(crate) sim: Sim<'a>,
    pub(crate) cluster: Cluster,
    pub(crate) random: StdRng,
    /// Faults injected so far.
    pub(crate) faults: u64,
    seed: u64,
    steps: &'a AtomicU64,
}

impl<'a> Run<'a> {
    fn new(scenario: Scenario, seed: u64, prints: bool, steps: &'a AtomicU64) -> Self {
        let observer = Observer::default();
        if scenario.has_schedules() {
            observer.start_replay(scenario == Scenario::Commands);
        }
        for expectation in users::expectations() {
            observer.record(Record::Expect(expectation));
        }
        observer.record(linearizability::expectation());
        fermata_replica::runtime::seed(seed);
        let sim = turmoil::Builder::new()
            .rng_seed(seed)
            .simulation_duration(DEADLINE * 2)
            .min_message_latency(Duration::from_micros(200))
            .max_message_latency(LATENCY_MAX)
            .tcp_capacity(4_096)
            .build();
        let cluster = Cluster {
            disks: Vec::new(),
            clocks: Vec::new(),
            skews: Vec::new(),
            binaries: Vec::new(),
            workers: Vec::new(),
            peers: Peers::default(),
            trace: Trace::new(prints),
            observer,
        };
        Run {
            scenario,
            sim,
            cluster,
            random: StdRng::seed_from_u64(seed),
            faults: 0,
            seed,
            steps,
        }
    }

    pub(crate) fn network(&self, host: String) -> Network {
        let trace = self.cluster.trace.clone();
        Network { host, trace }
    }

    /// Simulates one millisecond. Returns whether all clients have finished.
    pub(crate) fn step(&mut self) -> turmoil::Result<bool> {
        self.steps.fetch_add(1, Ordering::Relaxed);
        let finished = self.sim.step()?;
        if !finished && self.sim.elapsed() > DEADLINE {
            return Err("timed out".into());
        }
        Ok(finished)
    }

    pub(crate) fn advance(&mut self, duration: Duration) -> turmoil::Result {
        let end = self.sim.elapsed() + duration;
        while self.sim.elapsed() < end {
            self.step()?;
        }
        Ok(())
    }

    fn start_nodes(&mut self) {
        for number in 1..=NODES {
            let host = faults::name(number);
            let node = Node {
                number,
                disk: Disk::new(&host, self.cluster.trace.clone(), self.random.random()),
                clock: SimClock::default(),
                network: self.network(host.clone()),
                peers: self.cluster.peers.clone(),
                scenario: self.scenario,
                observer: self.cluster.observer.clone(),
                binary: Binary::for_seed(self.scenario, self.seed),
            };
            let skew = self
                .random
                .random_range(-faults::SKEW_US_MAX..=faults::SKEW_US_MAX);
            node.clock.set_ahead_us(skew);
            self.cluster.disks.push(node.disk.clone());
            self.cluster.clocks.push(node.clock.clone());
            self.cluster.skews.push(skew);
            self.cluster.binaries.push(node.binary.clone());
            self.sim.host(host, move || node.clone().run());
        }
    }

    /// Starts at most `hosts_max` workers, and as many clients of each kind, for about `duration`.
    pub(crate) fn start_workload(&mut self, hosts_max: u64, duration: Duration) {
        let faults_end = self.sim.elapsed() + duration;
        if self.scenario == Scenario::Commands {
            let user = self.user("commands".to_owned(), faults_end);
            return self.sim.client("commands", commands::run(user));
        }
        if self.scenario == Scenario::Schedules {
            let user = self.user("schedules".to_owned(), faults_end);
            return self.sim.client("schedules", commands::run_schedules(user));
        }
        for number in 1..=WORKERS.min(hosts_max) {
            let network = self.network(format!("w{number}"));
            let observer = self.cluster.observer.clone();
            let worker = Worker::new(number, network, observer, self.random.random());
            self.cluster.workers.push(worker.clone());
            self.sim
                .host(worker.worker.clone(), move || worker.clone().run());
        }
        let admin = self.user("admin".to_owned(), faults_end);
        self.sim.client("admin", admin.run_admin());
        if self.scenario != Scenario::Quotas {
            self.start_users(hosts_max, faults_end);
        }
        if self.scenario.has_quotas() {
            let user = self.user("tenants".to_owned(), faults_end);
            // Even seeds test a format upgrade instead. Patches in `tests/faults` rely on one of
            // those seeds.
            let has_reruns = self.scenario == Scenario::Quotas && !self.seed.is_multiple_of(2);
            self.sim.client("tenants", quotas::run(user, has_reruns));
        }
    }

    fn start_users(&mut self, hosts_max: u64, faults_end: Duration) {
        for number in 1..=USERS.min(hosts_max) {
            let user = self.user(format!("u{number}"), faults_end);
            self.sim.client(user.name.clone(), user.run_submitter());
        }
        for number in 1..=CALLERS.min(hosts_max) {
            let user = self.user(format!("c{number}"), faults_end);
            self.sim.client(user.name.clone(), user.run_caller());
        }
        for number in 1..=LINEARIZABLE_CLIENTS.min(hosts_max) {
            let user = self.user(format!("r{number}"), faults_end);
            self.sim
                .client(user.name.clone(), user.run_linearizable_client());
        }
        for number in 1..=READERS.min(hosts_max) {
            let user = self.user(format!("l{number}"), faults_end);
            self.sim.client(user.name.clone(), user.run_reader());
        }
    }

    fn user(&mut self, name: String, faults_end: Duration) -> User {
        User {
            network: self.network(name.clone()),
            name,
            observer: self.cluster.observer.clone(),
            seed: self.random.random(),
            faults_end,
            deadline: DEADLINE,
            // Elsewhere, submitting every job would take far longer than the faults.
            last_submission: match self.scenario {
                Scenario::Faults
                | Scenario::StaleLeader
                | Scenario::LostWrite
                | Scenario::Quotas => DEADLINE,
                Scenario::Commands
                | Scenario::Schedules
                | Scenario::Formation
                | Scenario::Standard
                | Scenario::Wan
                | Scenario::Latency
                | Scenario::PartialFailures => faults_end,
            },
        }
    }

    fn inject_random_faults(&mut self) -> turmoil::Result {
        let (hosts_max, workload, period) = match self.scenario {
            Scenario::Quotas | Scenario::Commands => {
                (2, QUOTAS_FAULTS_END, FAULTS_BEGIN..QUOTAS_FAULTS_END)
            }
            Scenario::Schedules => (0, SCHEDULES_WORKLOAD, FAULTS_BEGIN..SCHEDULES_FAULTS_END),
            Scenario::Formation => (1, FORMATION_WORKLOAD, Duration::ZERO..FORMATION_FAULTS_END),
            _ => (u64::MAX, FAULTS_END, FAULTS_BEGIN..FAULTS_END),
        };
        self.start_workload(hosts_max, workload);
        let (sender, requests) = mpsc::channel(ADMIN_REQUESTS_MAX);
        let requests = std::rc::Rc::new(tokio::sync::Mutex::new(requests));
        let (network, observer) = (
            self.network("faults".to_owned()),
            self.cluster.observer.clone(),
        );
        self.sim.host("faults", move || {
            send_admin_requests(network.clone(), observer.clone(), requests.clone())
        });
        let mut faults = Faults::new(
            self.scenario,
            self.seed ^ 1,
            period.start,
            period.end,
            sender,
        );
        loop {
            faults.step(&mut self.sim, &self.cluster);
            self.faults = faults.count;
            if self.step()? {
                return Ok(());
            }
        }
    }

    fn report(&self) -> ExitCode {
        let Cluster {
            trace, observer, ..
        } = &self.cluster;
        let formats = self.cluster.binaries.iter().map(Binary::format_max);
        let violations = observer.check(formats.min().unwrap_or_default());
        let passed = violations.is_empty();
        println!(
            "seed {}: {} hash {} faults {} entries {} operations {} messages {} writes {} \
             simulated {:.1} s",
            self.seed,
            if passed { "passed" } else { "FAILED" },
            trace.hash(),
            self.faults,
            trace.count(EventKind::Entry),
            observer.operations(),
            trace.count(EventKind::Message),
            trace.count(EventKind::Write),
            self.sim.elapsed().as_secs_f64(),
        );
        if self.scenario.has_quotas() {
            println!("{}", observer.coverage());
        }
        if self.scenario.has_schedules() {
            println!("{}", observer.replay(Replay::summary));
        }
        if passed {
            return ExitCode::SUCCESS;
        }
        for violation in &violations {
            println!("  {violation}");
        }
        println!("  reproduce with: {}", self.scenario.command(self.seed));
        ExitCode::FAILURE
    }
}

/// Sends the admin requests that faults need.
async fn send_admin_requests(
    network: Network,
    observer: Observer,
    faults: std::rc::Rc<tokio::sync::Mutex<mpsc::Receiver<Fault>>>,
) -> turmoil::Result {
    let mut faults = faults.lock().await;
    while let Some(fault) = faults.recv().await {
        let response = match fault {
            Fault::Transfer => {
                send(&network, &observer, 1, &Request::Transfer, ADMIN_TIMEOUT).await
            }
            Fault::Remove(node) => {
                let request = Request::Remove(node);
                send(&network, &observer, 1, &request, ADMIN_TIMEOUT).await
            }
            Fault::LostTransfer(node) => {
                send_to_node(&network, &observer, node, &Request::Transfer)
                    .await
                    .unwrap_or(Response::Unknown)
            }
            Fault::Snapshot(node) => send_to_node(&network, &observer, node, &Request::Snapshot)
                .await
                .unwrap_or(Response::Unknown),
            _ => continue,
        };
        network.trace.record(
            EventKind::Outcome,
            "faults",
            format!("{fault:?} {response:?}").as_bytes(),
        );
    }
    Ok(())
}
