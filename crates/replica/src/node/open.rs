//! Node startup: binds the peer address, opens the store and spawns the tasks.

use super::{disk_watch, snapshots};
use crate::cluster::formation::{self, Formation};
use crate::cluster::{
    announce, catch_up, divergence, failover, join, membership, restored, upgrade, vitals,
};
use crate::core::proposal_queue::{Batcher, Queue};
use crate::core::read_index::{ReadIndexQueue, ReadIndexRounds};
use crate::core::{Core, Parts, Raft, TransferRequest};
use crate::format::raft::TypeConfig;
use crate::leader::driver::Driver;
use crate::leader::read_index;
use crate::model::config::{Config, Member, Start};
use crate::model::error::ReplicaError;
use crate::peer::connection::{Dialer, Identity};
use crate::peer::elections::ElectionLog;
use crate::peer::forward::Forwards;
use crate::peer::network::Network;
use crate::platform::environment::{Accept, Environment};
use crate::platform::runtime::random;
use crate::platform::time::Clocks;
use crate::rpc::listener;
use crate::store::data_dir::Owner;
use crate::store::state_machine::StateMachine;
use crate::store::{Directory, Disk, DiskMonitor};
use openraft::async_runtime::WatchReceiver;
use openraft::async_runtime::watch::WatchSender;
use openraft::error::RaftError;
use openraft::metrics::RaftServerMetrics;
use openraft::type_config::TypeConfigExt;
use openraft::type_config::alias::WatchSenderOf;
use std::io;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::pin::Pin;
use std::sync::Arc;
use tokio::runtime;
use tokio::sync::{Notify, mpsc, watch};
use tokio::task::JoinHandle;

/// Maximum queued leadership transfers.
const TRANSFER_REQUESTS_MAX: usize = 4;

/// A running node.
pub(crate) struct Opened {
    pub(crate) core: Arc<Core>,
    pub(crate) peer_address: SocketAddr,
    pub(crate) disk_monitor: Option<DiskMonitor>,
    pub(crate) flush: Flush,
}

/// Waits until all log writes are durable.
pub(crate) type Flush =
    Box<dyn Fn() -> Pin<Box<dyn Future<Output = io::Result<()>> + Send>> + Send + Sync>;

/// Opens a node on its data directory.
///
/// An `async fn` is compiled in each crate that awaits it, and this would include all of openraft.
#[inline(never)]
pub(crate) fn spawn_open(
    runtime: &runtime::Handle,
    config: Config,
    environment: Environment,
) -> JoinHandle<Result<Opened, ReplicaError>> {
    let directory = Directory(config.data.clone());
    runtime.spawn(open(config, environment, directory))
}

/// Opens a node and spawns its tasks on the current runtime.
pub(crate) async fn open<D: Disk>(
    config: Config,
    environment: Environment,
    disk: D,
) -> Result<Opened, ReplicaError> {
    let found = disk.cluster()?;
    // Bind first, so that nothing is changed if the address is in use.
    let failed = |cause| listen_error(config.peer_listen, cause);
    let listening = environment.transport.listen(config.peer_listen).await;
    let listener = listening.map_err(failed)?;
    let peer_address = listener.address().map_err(failed)?;
    let own = Member {
        node: config.node,
        peer: with_port(&config.peer_advertise, peer_address.port()),
        client_url: config.client_url.clone(),
    };
    membership::check(&own).map_err(|why| ReplicaError::Invalid { why })?;
    let dialer = Dialer {
        own: Identity {
            cluster: None,
            node: config.node,
        },
        transport: environment.transport,
        timers: config.timers,
    };
    let mut peers = match &config.start {
        Start::Join { peers } => peers.clone(),
        Start::Bootstrap | Start::Restart => Vec::new(),
    };
    let formation = config
        .bootstrap_expect
        .map(|expect| Formation::new(expect, &peers, &dialer))
        .transpose()
        .map_err(|why| ReplicaError::Invalid { why })?;
    // Nodes often share one list of join addresses.
    peers.retain(|peer| *peer != own.peer && peer.parse() != Ok(peer_address));
    let existing = match (found, &formation, &config.start) {
        (Some(cluster), ..) => {
            ensure_same_cluster(&config, cluster, formation.as_ref(), &dialer, &peers).await?;
            Some(cluster)
        }
        (None, Some(formation), _) => {
            Box::pin(formation.discover(&*listener, config.format_max)).await?
        }
        (None, None, Start::Bootstrap) => None,
        (None, None, Start::Join { .. }) => {
            Some(Box::pin(join::seek(&dialer, &*listener, &peers, config.format_max)).await?)
        }
        (None, None, Start::Restart) => {
            return Err(ReplicaError::NothingThere {
                directory: config.data,
            });
        }
    };
    let cluster = existing.unwrap_or_else(random);
    let owner = Owner {
        cluster,
        node: config.node,
    };
    let (mut log, mut machine) = disk.open(owner)?;
    let is_restored = restored::is_unstarted(config.node, &mut log, &mut machine).await;
    if is_restored.map_err(ReplicaError::io("reading", &config.data))? {
        let data = &config.data;
        Box::pin(restored::wait_for_empty_peers(
            &dialer, &*listener, &peers, data, cluster,
        ))
        .await?;
    }
    let bootstraps = existing.is_none() || config.start == Start::Bootstrap;
    let kept = log.clone();
    let context = Context {
        dialer: dialer.of(cluster),
        cluster,
        time: Clocks::new(environment.wall),
    };
    let (core, tasks) = assemble::<D>(&config, own, context, log, machine).await?;
    upgrade::check_hold(&core)?;
    if D::is_catching_up(&kept) {
        catch_up::begin::<D>(&core, kept.clone());
    }
    core.raft.run();
    if bootstraps && !core.raft.is_initialized().await.map_err(core_error)? {
        formation::initialize(&core).await;
    }
    tasks.spawn(&core, listener, peers, config.data);
    watch_disk::<D>(&core, &kept);
    if let Some(formation) = formation.filter(|_| found.is_some()) {
        let own = Arc::clone(&core);
        core.tasks
            .spawn(async move { formation.resume(&own).await });
    }
    Ok(Opened {
        core,
        peer_address,
        disk_monitor: D::monitor(&kept),
        flush: Box::new(move || {
            let log = kept.clone();
            Box::pin(async move { D::flush(&log).await })
        }),
    })
}

fn watch_disk<D: Disk>(core: &Arc<Core>, log: &D::Log) {
    core.tasks.spawn(disk_watch::probe::<D>(log.clone()));
    let in_doubt = Arc::<Notify>::default();
    core.tasks.spawn(snapshots::run::<D>(
        Arc::clone(core),
        log.clone(),
        Arc::clone(&in_doubt),
    ));
    if let Some(monitor) = D::monitor(log) {
        core.tasks.spawn(snapshots::measure_state_while_in_doubt(
            Arc::clone(core),
            monitor,
            in_doubt,
        ));
    }
}

struct Context {
    dialer: Dialer,
    cluster: u128,
    time: Clocks,
}

/// Rejects a data directory from a different cluster than the join peers'.
async fn ensure_same_cluster(
    config: &Config,
    own: u128,
    formation: Option<&Formation>,
    dialer: &Dialer,
    peers: &[String],
) -> Result<(), ReplicaError> {
    let theirs = match formation {
        Some(formation) => formation.successor_of(own, peers).await,
        None => join::cluster_of(dialer, peers).await,
    };
    match theirs {
        Some(theirs) if theirs != own => {
            Err(ReplicaError::other_cluster(&config.data, own, theirs))
        }
        Some(_) | None => Ok(()),
    }
}

fn listen_error(address: SocketAddr, cause: std::io::Error) -> ReplicaError {
    ReplicaError::Listen {
        address,
        cause: Arc::new(cause),
    }
}

fn core_error(cause: openraft::error::Fatal<TypeConfig>) -> ReplicaError {
    ReplicaError::Core {
        cause: Box::new(cause),
    }
}

/// Replaces port 0 with the bound port.
fn with_port(address: &str, port: u16) -> String {
    match address.strip_suffix(":0") {
        Some(host) => format!("{host}:{port}"),
        None => address.to_owned(),
    }
}

type RoleSender = WatchSenderOf<TypeConfig, RaftServerMetrics<TypeConfig>>;

/// Channel ends for the tasks that start once [`Core`] exists.
struct Tasks {
    role: RoleSender,
    batcher: Batcher,
    transfer_requests: mpsc::Receiver<TransferRequest>,
    rounds: ReadIndexRounds,
    barrier_rounds: ReadIndexRounds,
}

async fn assemble<D: Disk>(
    config: &Config,
    own: Member,
    context: Context,
    log: D::Log,
    machine: StateMachine,
) -> Result<(Arc<Core>, Tasks), ReplicaError> {
    let Context {
        dialer,
        cluster,
        time,
    } = context;
    let network = Network::new(dialer.clone(), D::syncs(&log));
    let log = ElectionLog::<D> {
        log,
        network: network.clone(),
    };
    let (state, recovery) = (machine.shared(), machine.recovery());
    state.set_format_max(config.format_max)?;
    let raft_config = Arc::new(dialer.timers.raft_config(cluster));
    let raft = Raft::build(own.node, raft_config, network.clone(), log, machine);
    // Log replay may have halted the state machine; prefer that cause.
    let halted = state.halted();
    let raft = raft.await.map_err(|error| {
        let cause = halted.borrow().clone();
        cause.unwrap_or_else(|| match error {
            RaftError::Fatal(cause) => core_error(cause),
            RaftError::APIError(invalid) => ReplicaError::Invalid {
                why: invalid.to_string(),
            },
        })
    })?;
    network.metrics.get_or_init(|| raft.data_metrics());
    let newest_leader = watch::Sender::new(None);
    let forwards = Forwards::new(
        dialer.clone(),
        newest_leader.subscribe(),
        runtime::Handle::current(),
    );
    let (queue, batcher) = Queue::new();
    let (transfers, transfer_requests) = mpsc::channel(TRANSFER_REQUESTS_MAX);
    let (read_index, rounds) = ReadIndexQueue::new();
    let (barriers, barrier_rounds) = ReadIndexQueue::new();
    let (role_sender, role) =
        TypeConfig::watch_channel(raft.server_metrics().borrow_watched().clone());
    let core = Core::new(Parts {
        role,
        cluster,
        own,
        data_dir: config.data.display().to_string(),
        newest_leader,
        zone: config.time_zone.clone(),
        timers: dialer.timers,
        format_max: config.format_max,
        upgrade: config.upgrade,
        replaces_members: config.bootstrap_expect.is_some(),
        raft,
        state,
        recovery,
        forwards,
        dialer,
        time,
        network,
        queue,
        transfers,
        read_index,
        barriers,
    });
    let tasks = Tasks {
        role: role_sender,
        batcher,
        transfer_requests,
        rounds,
        barrier_rounds,
    };
    Ok((Arc::new(core), tasks))
}

impl Tasks {
    /// Spawns the tasks on the current runtime; they end with it.
    fn spawn(self, core: &Arc<Core>, listener: Box<dyn Accept>, peers: Vec<String>, data: PathBuf) {
        core.tasks
            .spawn(listener::listen(Arc::clone(core), listener));
        tokio::spawn(Driver::new(Arc::clone(core), self.batcher, self.transfer_requests).run());
        core.tasks
            .spawn(read_index::serve_reads(Arc::clone(core), self.rounds));
        core.tasks.spawn(read_index::serve_barriers(
            Arc::clone(core),
            self.barrier_rounds,
        ));
        core.tasks.spawn(publish_role(Arc::clone(core), self.role));
        core.tasks.spawn(failover::run(Arc::clone(core)));
        core.tasks.spawn(vitals::probe_peers(Arc::clone(core)));
        core.tasks
            .spawn(disk_watch::withdraw_while_hung(Arc::clone(core)));
        core.tasks
            .spawn(upgrade::explain_unserved_format(Arc::clone(core)));
        core.tasks.spawn(divergence::watch(Arc::clone(core)));
        if !peers.is_empty() {
            let (own, peers) = (Arc::clone(core), peers.clone());
            core.tasks
                .spawn(async move { restored::stop_if_split(&own, &peers, &data).await });
        }
        let own = Arc::clone(core);
        core.tasks
            .spawn(async move { announce::run(&own, &peers).await });
    }
}

/// Passes changes of the role, vote, leader or membership on to the network and to [`Core::role`].
///
/// openraft's own channel also changes with every append, which would wake all of its readers.
async fn publish_role(core: Arc<Core>, role: RoleSender) {
    let mut metrics = core.raft.server_metrics();
    core.network.update_members(core.members().membership());
    loop {
        let mut current = metrics.borrow_watched().clone();
        current.last_leader_contact = None;
        if current != *role.borrow_watched() {
            core.network
                .update_members(current.membership_config.membership());
            // `core` holds a receiver.
            let _ = role.send(current);
        }
        if metrics.changed().await.is_err() {
            return;
        }
    }
}
