//! Runs a node: a replica and its HTTP server.
//!
//! Raft and HTTP use separate threads, so that request load cannot cost the node its leadership.
//! The main thread waits for signals and failures, and runs a companion task such as the `dev`
//! worker.
//!
//! Graceful shutdown stops the companion first. It then transfers leadership while HTTP can still
//! point clients to the new leader, finishes open requests, and stops the replica with all data on
//! disk (S43).

use std::future::Future;
use std::io::Write;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use fermata_server::member::{Config, Environment, FORMAT_LATEST, Replica, Start, automatic_id};
use fermata_server::{PublicUrl, ServeError};
use fermata_supervisor::ShutdownSignals;
use serde::Serialize;
use tokio::runtime::{Builder, Runtime};
use tokio::signal::unix::{SignalKind, signal};
use tokio::sync::{oneshot, watch};
use tokio::task::JoinHandle;
use tokio::time::timeout;
use tracing::{debug, info, warn};

use super::notify;
use super::runtime::block_on;
use super::{open_files, panics};
use crate::config::settings::Settings;
use crate::error::CommandError;
use crate::output::printer::Format;
use crate::text::error_chain;

const TRANSFER_TIMEOUT_MIN: Duration = Duration::from_secs(2);

/// The contents of the ready file.
#[derive(Clone, Debug, Serialize)]
pub(crate) struct Addresses {
    node: u64,
    pid: u32,
    /// The advertised URL.
    pub(crate) client_url: String,
    client_address: SocketAddr,
    peer_address: SocketAddr,
}

/// What a node does on SIGHUP.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Hangup {
    Reload,
    /// For a node that belongs to a terminal.
    Stop,
}

/// Runs a node until it is signalled. Once it is serving, `companion` runs on this thread. Its
/// receiver becomes true on a signal, and the node shuts down when it returns.
pub(crate) fn run<B>(
    settings: &Settings,
    hangup: Hangup,
    companion: impl FnOnce(Addresses, watch::Receiver<bool>) -> B,
) -> Result<(), CommandError>
where
    B: Future<Output = Result<(), CommandError>>,
{
    settings.log_warnings();
    panics::report_as_damage(&settings.data, None, Format::Text);
    let http = http_runtime()?;
    let ended = block_on(async {
        let mut signals = match hangup {
            Hangup::Reload => {
                reload_on_hangup(settings)?;
                ShutdownSignals::except_hangup()?
            }
            Hangup::Stop => ShutdownSignals::new()?,
        };
        notify::limit_start("loading its state or waiting for its cluster");
        // Nothing has been acknowledged yet, so a signal can cancel startup.
        let node = tokio::select! {
            node = Node::start(settings, &http) => node?,
            signal = signals.next() => {
                info!(signal, "stopped during startup");
                return Ok(());
            }
        };
        // Not tied to a quorum: the first node to restart after an outage has none.
        notify::ready(&format!("serving at {}", node.addresses.client_url));
        node.serve(signals, companion).await
    });
    // Do not wait for HTTP tasks that outlived the shutdown timeout.
    http.shutdown_background();
    ended
}

fn reload_on_hangup(settings: &Settings) -> Result<(), CommandError> {
    let identity = settings.server_options().tls;
    let mut hangups =
        signal(SignalKind::hangup()).map_err(CommandError::cannot("listen for SIGHUP"))?;
    tokio::spawn(async move {
        while hangups.recv().await.is_some() {
            match &identity {
                Some(identity) => {
                    info!(signal = "SIGHUP", "checking the TLS files for changes");
                    identity.reload_now().await;
                }
                None => info!(signal = "SIGHUP", "nothing to reload: TLS is off"),
            }
        }
    });
    Ok(())
}

fn http_runtime() -> Result<Runtime, CommandError> {
    let mut builder = Builder::new_multi_thread();
    builder.thread_name("edge").enable_all();
    builder
        .build()
        .map_err(CommandError::cannot("start the HTTP server threads"))
}

struct Node {
    replica: Replica,
    addresses: Addresses,
    ready_file: Option<PathBuf>,
    http: JoinHandle<Result<(), ServeError>>,
    close_http: oneshot::Sender<()>,
}

impl Node {
    async fn start(settings: &Settings, http: &Runtime) -> Result<Self, CommandError> {
        let mut options = settings.server_options();
        options.connections_max = open_files::connection_capacity(options.connections_max)?;
        if let Some(path) = &settings.ready_file {
            // A killed process may have left one behind.
            remove_ready_file(path)?;
        }
        // Bind first, so that a port conflict leaves the data directory untouched.
        let listen_error = |source| CommandError::Listen {
            address: settings.listen,
            source,
        };
        let binding = http.spawn(fermata_server::bind(settings.listen));
        let listener = binding.await.unwrap_or_else(|error| Err(error.into()));
        let listener = listener.map_err(listen_error)?;
        let client_address = listener.local_addr().map_err(listen_error)?;
        let client_url = with_port(&settings.advertise, client_address.port());
        let id = settings.id.map_or_else(|| automatic_id(&settings.data), Ok);
        let id = id.map_err(CommandError::replica)?;
        // The node responds under its advertised name even before the membership has it.
        options.public_urls.extend(client_url.parse::<PublicUrl>());
        if let Some(identity) = options.tls.clone() {
            http.spawn(identity.watch());
        }
        let member = Config {
            node: id,
            data: settings.data.clone(),
            peer_listen: settings.peer_listen,
            peer_advertise: settings.peer_advertise.clone(),
            client_url: client_url.clone(),
            time_zone: settings.time_zone.zone.clone(),
            timers: settings.timers()?,
            start: settings.start(),
            bootstrap_expect: settings.bootstrap_expect,
            upgrade: settings.upgrade_policy(),
            format_max: FORMAT_LATEST,
        };
        let environment = Environment {
            transport: Arc::new(settings.security.peer_transport()),
            ..Environment::machine()
        };
        let opening = Replica::open(member, environment);
        // An empty or restored node may wait for its peers.
        let opened = match settings.start() {
            Start::Join { .. } => {
                Box::pin(fermata_server::serve_waiting(&listener, &options, opening)).await?
            }
            Start::Bootstrap | Start::Restart => opening.await,
        };
        let replica = opened.map_err(CommandError::replica)?;
        // Opening the databases leaves free memory behind, which the allocator of an idle node would keep.
        mimalloc::collect(true);
        settings.warn_about_second_cluster(replica.members().len());
        let (close_http, closing) = oneshot::channel();
        let serving = fermata_server::serve(listener, replica.clone(), options, async {
            // A dropped sender also stops the server.
            let _ = closing.await;
        });
        let addresses = Addresses {
            node: id,
            pid: std::process::id(),
            client_url,
            client_address,
            peer_address: replica.peer_address(),
        };
        let node = Self {
            http: http.spawn(serving),
            replica,
            addresses,
            ready_file: settings.ready_file.clone(),
            close_http,
        };
        let Addresses {
            client_address: clients,
            peer_address: peers,
            ..
        } = &node.addresses;
        info!(node = id, %clients, %peers, zone = settings.time_zone.zone.name(), "serving");
        if let Some(path) = &settings.ready_file {
            write_ready_file(path, &node.addresses)?;
        }
        Ok(node)
    }

    /// Serves until a signal arrives, something fails or the companion returns.
    async fn serve<B>(
        mut self,
        mut signals: ShutdownSignals,
        companion: impl FnOnce(Addresses, watch::Receiver<bool>) -> B,
    ) -> Result<(), CommandError>
    where
        B: Future<Output = Result<(), CommandError>>,
    {
        let (end, ending) = watch::channel(false);
        let mut companion = std::pin::pin!(companion(self.addresses.clone(), ending));
        let replica = self.replica.clone();
        let mut failed = std::pin::pin!(replica.failed());
        let companion_result = loop {
            tokio::select! {
                ended = &mut companion => break ended,
                fault = &mut failed => return Err(CommandError::replica(fault)),
                served = &mut self.http => return Err(CommandError::http(served)),
                signal = signals.next() => {
                    if end.send_replace(true) {
                        return Err(CommandError::Interrupted);
                    }
                    info!(signal, "shutting down; signal again to exit immediately");
                    notify::stopping();
                }
            }
        };
        tokio::select! {
            ended = self.shutdown() => ended?,
            _ = signals.next() => return Err(CommandError::Interrupted),
        }
        companion_result
    }

    async fn shutdown(self) -> Result<(), CommandError> {
        let limit = TRANSFER_TIMEOUT_MIN.max(self.replica.timers().election_timeout() * 2);
        let limit = limit + self.replica.write_time() * 2;
        match timeout(limit, self.replica.transfer(None)).await {
            Ok(Ok(leader)) => info!(leader, "leadership transferred"),
            // Expected on a follower or in a single-node cluster.
            Ok(Err(error)) => debug!(%error, "leadership not transferred"),
            Err(_) => warn!("leadership transfer timed out"),
        }
        // If the server has already exited, its result says why.
        let _ = self.close_http.send(());
        match self.http.await {
            Ok(Ok(())) => {}
            served => {
                let error = error_chain(&CommandError::http(served));
                warn!(error, "HTTP server failed during shutdown");
            }
        }
        let stopped = self.replica.shutdown().await;
        stopped.map_err(CommandError::replica)?;
        if let Some(path) = &self.ready_file {
            remove_ready_file(path)?;
        }
        info!("stopped");
        Ok(())
    }
}

/// Replaces port 0 with the bound port.
fn with_port(url: &str, port: u16) -> String {
    let url = url.trim_end_matches('/');
    match url.strip_suffix(":0") {
        Some(host) => format!("{host}:{port}"),
        None => url.to_owned(),
    }
}

fn remove_ready_file(path: &Path) -> Result<(), CommandError> {
    match std::fs::remove_file(path) {
        Err(source) if source.kind() != std::io::ErrorKind::NotFound => {
            Err(CommandError::Unwritable {
                path: path.to_owned(),
                source,
            })
        }
        _ => Ok(()),
    }
}

/// Writes atomically, so that readers never see a partial file.
fn write_ready_file(path: &Path, addresses: &Addresses) -> Result<(), CommandError> {
    let directory = path
        .parent()
        .filter(|directory| directory != &Path::new(""));
    let write = || {
        let mut file = tempfile::NamedTempFile::new_in(directory.unwrap_or(Path::new(".")))?;
        serde_json::to_writer(&mut file, addresses)?;
        file.write_all(b"\n")?;
        file.persist(path).map_err(|error| error.error)?;
        Ok(())
    };
    write().map_err(|source| CommandError::Unwritable {
        path: path.to_owned(),
        source,
    })
}
