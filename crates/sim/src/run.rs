//! Sets up one run, steps through it and reports the result.

use crate::clock::Wall;
use crate::disk::Disk;
use crate::edge::{Answer, Question, ask, ask_node};
use crate::faults::{self, Cluster, Fault, Faults};
use crate::invariants::Seen;
use crate::network::Network;
use crate::node::{Node, Program};
use crate::peers::Peers;
use crate::scenario::Scenario;
use crate::trace::{Kind, Trace};
use crate::users::{self, User};
use crate::worker::Worker;
use crate::{availability, quotas, ration};
use fermata_audit::Record;
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use std::process::ExitCode;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;
use tokio::sync::mpsc;
use turmoil::Sim;

/// Nodes that ever belong to the cluster; the last one may be taken out.
pub(crate) const NODES: u64 = 4;
/// Workers.
pub(crate) const WORKERS: u64 = 3;
/// Users who launch, and callers.
const USERS: u64 = 3;
const CALLERS: u64 = 2;
/// Clients of the pool whose answers are searched for an order.
const RATIONERS: u64 = 3;
/// Those who look at jobs, on any node that takes itself for the leader.
const READERS: u64 = 2;
/// How long a message takes at most while nothing is wrong.
pub(crate) const LATENCY_MAX: Duration = Duration::from_millis(4);
/// The first thing goes wrong then.
const BREAKS_FROM: Duration = Duration::from_secs(4);
/// From here on nothing new goes wrong.
const HEALED: Duration = Duration::from_secs(40);
/// The same in the `quotas` scenario, whose faults are more frequent.
const QUOTAS_HEALED: Duration = Duration::from_secs(30);
/// By then everything has ended.
const OVER: Duration = Duration::from_secs(120);

/// Questions that wait to be asked by the one who breaks things.
const WISHES_MAX: usize = 64;

/// How long a wish is tried to be granted.
const WISH_PATIENCE: Duration = Duration::from_secs(2);

/// Runs one seed and prints the result.
pub(crate) fn run(scenario: Scenario, seed: u64, prints: bool, steps: &AtomicU64) -> ExitCode {
    let mut run = Run::new(scenario, seed, prints, steps);
    run.start_nodes();
    let result = match scenario.round_trip() {
        Some(round_trip) => availability::check(&mut run, round_trip),
        None => run.inject_random_faults(),
    };
    if let Err(error) = result {
        run.cluster
            .seen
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
        let seen = Seen::default();
        for expectation in users::expectations() {
            seen.record(Record::Expect(expectation));
        }
        seen.record(ration::ration());
        fermata_replica::runtime::seed(seed);
        let sim = turmoil::Builder::new()
            .rng_seed(seed)
            .simulation_duration(OVER * 2)
            .min_message_latency(Duration::from_micros(200))
            .max_message_latency(LATENCY_MAX)
            .tcp_capacity(4_096)
            .build();
        let cluster = Cluster {
            disks: Vec::new(),
            walls: Vec::new(),
            skews: Vec::new(),
            programs: Vec::new(),
            workers: Vec::new(),
            peers: Peers::default(),
            trace: Trace::new(prints),
            seen,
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
        if !finished && self.sim.elapsed() > OVER {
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
                wall: Wall::default(),
                network: self.network(host.clone()),
                peers: self.cluster.peers.clone(),
                timers: self.scenario.timers(),
                seen: self.cluster.seen.clone(),
                program: Program::for_seed(self.seed),
            };
            let skew = self
                .random
                .random_range(-faults::SKEW_US_MAX..=faults::SKEW_US_MAX);
            node.wall.set_ahead_us(skew);
            self.cluster.disks.push(node.disk.clone());
            self.cluster.walls.push(node.wall.clone());
            self.cluster.skews.push(skew);
            self.cluster.programs.push(node.program.clone());
            self.sim.host(host, move || node.clone().live());
        }
    }

    /// Starts at most `hosts_max` workers, and as many clients of each kind, for about `duration`.
    pub(crate) fn start_workload(&mut self, hosts_max: u64, duration: Duration) {
        let healed = self.sim.elapsed() + duration;
        for number in 1..=WORKERS.min(hosts_max) {
            let network = self.network(format!("w{number}"));
            let seen = self.cluster.seen.clone();
            let worker = Worker::new(number, network, seen, self.random.random());
            self.cluster.workers.push(worker.clone());
            self.sim
                .host(worker.server.clone(), move || worker.clone().live());
        }
        let admin = self.user("admin".to_owned(), healed);
        self.sim.client("admin", admin.administer());
        if self.scenario != Scenario::Quotas {
            self.start_users(hosts_max, healed);
        }
        if self.scenario.has_quotas() {
            let user = self.user("tenants".to_owned(), healed);
            self.sim.client("tenants", quotas::run(user));
        }
    }

    fn start_users(&mut self, hosts_max: u64, healed: Duration) {
        for number in 1..=USERS.min(hosts_max) {
            let user = self.user(format!("u{number}"), healed);
            self.sim.client(user.name.clone(), user.launch());
        }
        for number in 1..=CALLERS.min(hosts_max) {
            let user = self.user(format!("c{number}"), healed);
            self.sim.client(user.name.clone(), user.call());
        }
        for number in 1..=RATIONERS.min(hosts_max) {
            let user = self.user(format!("r{number}"), healed);
            self.sim.client(user.name.clone(), user.ration());
        }
        for number in 1..=READERS.min(hosts_max) {
            let user = self.user(format!("l{number}"), healed);
            self.sim.client(user.name.clone(), user.look());
        }
    }

    fn user(&mut self, name: String, healed: Duration) -> User {
        User {
            network: self.network(name.clone()),
            name,
            seen: self.cluster.seen.clone(),
            seed: self.random.random(),
            healed,
            over: OVER,
            // On a slow network, launching every job would take far longer than the faults.
            last_launch: self.scenario.round_trip().map_or(OVER, |_| healed),
        }
    }

    fn inject_random_faults(&mut self) -> turmoil::Result {
        let (hosts_max, healed) = match self.scenario {
            Scenario::Quotas => (2, QUOTAS_HEALED),
            _ => (u64::MAX, HEALED),
        };
        self.start_workload(hosts_max, healed);
        let (sender, requests) = mpsc::channel(WISHES_MAX);
        let requests = std::rc::Rc::new(tokio::sync::Mutex::new(requests));
        let (network, seen) = (self.network("faults".to_owned()), self.cluster.seen.clone());
        self.sim.host("faults", move || {
            grant(network.clone(), seen.clone(), requests.clone())
        });
        let mut faults = Faults::new(self.scenario, self.seed ^ 1, BREAKS_FROM, healed, sender);
        loop {
            faults.step(&mut self.sim, &self.cluster);
            self.faults = faults.count;
            if self.step()? {
                return Ok(());
            }
        }
    }

    fn report(&self) -> ExitCode {
        let Cluster { trace, seen, .. } = &self.cluster;
        let formats = self.cluster.programs.iter().map(Program::format_max);
        let violations = seen.judge(formats.min().unwrap_or_default());
        let passed = violations.is_empty();
        println!(
            "seed {}: {} hash {} faults {} entries {} operations {} messages {} writes {} \
             simulated {:.1} s",
            self.seed,
            if passed { "passed" } else { "FAILED" },
            trace.hash(),
            self.faults,
            trace.count(Kind::Entry),
            seen.operations(),
            trace.count(Kind::Message),
            trace.count(Kind::Write),
            self.sim.elapsed().as_secs_f64(),
        );
        if self.scenario.has_quotas() {
            println!("{}", seen.coverage());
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

/// Asks nodes for what the one who breaks things wishes.
async fn grant(
    network: Network,
    seen: Seen,
    wished: std::rc::Rc<tokio::sync::Mutex<mpsc::Receiver<Fault>>>,
) -> turmoil::Result {
    let mut wished = wished.lock().await;
    while let Some(fault) = wished.recv().await {
        let answer = match fault {
            Fault::Transfer => ask(&network, &seen, 1, &Question::Transfer, WISH_PATIENCE).await,
            Fault::Remove(node) => {
                let question = Question::Remove(node);
                ask(&network, &seen, 1, &question, WISH_PATIENCE).await
            }
            Fault::LostTransfer(node) => ask_node(&network, &seen, node, &Question::Transfer)
                .await
                .unwrap_or(Answer::Unknown),
            Fault::Snapshot(node) => ask_node(&network, &seen, node, &Question::Snapshot)
                .await
                .unwrap_or(Answer::Unknown),
            _ => continue,
        };
        network.trace.note(
            Kind::Outcome,
            "faults",
            format!("{fault:?} {answer:?}").as_bytes(),
        );
    }
    Ok(())
}
