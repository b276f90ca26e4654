//! Fatal errors.

use crate::format::FormatError;
use crate::format::raft::TypeConfig;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// An error that stops the node or prevents it from starting.
#[derive(Debug, Clone, thiserror::Error)]
pub enum ReplicaError {
    /// The replica is stopping or has stopped.
    #[error("the replica has stopped")]
    Stopped,
    /// Another process has locked the data directory.
    #[error("{} is in use by another process: stop it, or give this node its own data directory", directory.display())]
    InUse {
        /// The data directory.
        directory: PathBuf,
    },
    /// The data directory belongs to another node or cluster.
    #[error("{} belongs to {what} {found}, not {wanted}: {}", file.display(), foreign_remedy(what))]
    Foreign {
        /// Where the identity was found.
        file: PathBuf,
        /// The id that differs: `cluster` or `node`.
        what: &'static str,
        /// The stored id.
        found: String,
        /// The expected id.
        wanted: String,
    },
    /// A newer connection took over the snapshot transfer.
    #[error("snapshot transfer was superseded by a newer connection")]
    ArrivesAnew,
    /// The log and snapshots do not match, or one of them is missing.
    #[error("{}: {why}. A node with incomplete data must not vote: if the others have a quorum, \
         remove it from the cluster, then rejoin with an empty data directory and a new node id. \
         Otherwise keep the directory, and {}", file.display(), last_copy_remedy(file))]
    NotWhole {
        /// The affected path.
        file: PathBuf,
        /// A description of the problem.
        why: String,
    },
    /// Corruption that a crash cannot explain.
    #[error("{} is corrupt: {why}. If the other nodes have a quorum, remove this one from the \
         cluster, then rejoin with an empty data directory and a new node id. Otherwise keep the \
         directory, and {}", file.display(), last_copy_remedy(file))]
    Damaged {
        /// The affected path.
        file: PathBuf,
        /// A description of the problem.
        why: String,
    },
    /// A file could not be read or written.
    #[error("{doing} {}: {cause}", file.display())]
    Io {
        /// The failed operation.
        doing: &'static str,
        /// The affected path.
        file: PathBuf,
        /// The underlying error.
        #[source]
        cause: Arc<io::Error>,
    },
    /// The snapshot database failed.
    #[error("snapshot database {}: {cause}", directory.display())]
    Sled {
        /// The database directory.
        directory: PathBuf,
        /// The underlying error.
        #[source]
        cause: Arc<io::Error>,
    },
    /// The peer address cannot be bound.
    #[error("cannot listen for peers on {address}: {cause}")]
    Listen {
        /// The address.
        address: std::net::SocketAddr,
        /// The underlying error.
        #[source]
        cause: Arc<io::Error>,
    },
    /// The threads of the replica cannot be started.
    #[error("cannot start the replica's threads: {cause}")]
    Threads {
        /// The underlying error.
        #[source]
        cause: Arc<io::Error>,
    },
    /// The data directory is empty, and neither bootstrap nor join was requested.
    #[error("{} contains no node data: bootstrap a new cluster or join an existing one", directory.display())]
    NothingThere {
        /// The data directory.
        directory: PathBuf,
    },
    /// The configuration is invalid.
    #[error("{why}")]
    Invalid {
        /// Names the field, its value and the allowed values.
        why: String,
    },
    /// The node could not join the cluster.
    #[error("cannot join the cluster: {why}")]
    NotJoined {
        /// The last error or rejection.
        why: String,
    },
    /// The latest writes may not be durable.
    #[error("cannot sync the log: {cause}")]
    Flush {
        /// The underlying error.
        #[source]
        cause: Arc<io::Error>,
    },
    /// The state format is newer than this binary supports.
    #[error(
        "the cluster state has format {format}, but this binary supports formats up to {most}: \
         start this node with a newer binary"
    )]
    TooNew {
        /// The state's format.
        format: u32,
        /// The newest supported format.
        most: u32,
    },
    /// This node's state differs from the quorum's.
    #[error(
        "state diverged at entry {index}: this node has digest {own:016x}, the quorum has \
         {majority:016x}. Keep the data directory for diagnosis, remove the node from the \
         cluster, then rejoin with an empty data directory and a new node id"
    )]
    Diverged {
        /// The log index of the comparison.
        index: u64,
        /// This node's digest.
        own: u64,
        /// The quorum's digest.
        majority: u64,
    },
    /// States differ, and no quorum agrees on one.
    #[error(
        "state diverged at entry {index}: this node has digest {own:016x} and no quorum agrees on \
         a digest, so all nodes stop. Keep the data directories and create a new cluster \
         from a backup or your definitions"
    )]
    NoMajorityState {
        /// The log index of the comparison.
        index: u64,
        /// This node's digest.
        own: u64,
    },
    /// Raft stopped unexpectedly.
    #[error("Raft has stopped: {cause}")]
    Core {
        /// The underlying error.
        #[source]
        cause: Box<openraft::error::Fatal<TypeConfig>>,
    },
    /// Encoding or decoding failed.
    #[error(transparent)]
    Format(#[from] FormatError),
}

fn last_copy_remedy(file: &Path) -> &'static str {
    if file.extension().is_some_and(|end| end == "wal") {
        "run `fermata recover --accept-data-loss` on the node with the newest data"
    } else if file.ends_with("state") || file.ends_with("state/db") {
        "move `state` out of it and run `fermata recover --accept-data-loss`. That needs a log that \
         was never trimmed; otherwise recover another node or restore a backup"
    } else {
        "recover another node or restore a backup"
    }
}

fn foreign_remedy(what: &str) -> &'static str {
    match what {
        "cluster" => {
            "correct --join. If this node was restored or recovered, keep its data: stop the others, and \
             start them with empty data directories. Restore a backup on one node only. To discard this \
             node's data and join that cluster instead, empty this data directory"
        }
        _ => "give this node its own data directory, or start it with the stored identity",
    }
}

impl ReplicaError {
    /// The directory `data` belongs to cluster `own`, but a join address to cluster `theirs`.
    pub(crate) fn other_cluster(data: &Path, own: u128, theirs: u128) -> ReplicaError {
        ReplicaError::Foreign {
            file: data.to_path_buf(),
            what: "cluster",
            found: format!("{own:032x}"),
            wanted: format!("{theirs:032x}"),
        }
    }

    /// For `map_err`: adds the operation and path to an IO error.
    pub(crate) fn io(doing: &'static str, file: &Path) -> impl FnOnce(io::Error) -> ReplicaError {
        move |cause| ReplicaError::Io {
            doing,
            file: file.to_path_buf(),
            cause: Arc::new(cause),
        }
    }
}

impl From<ReplicaError> for io::Error {
    fn from(error: ReplicaError) -> Self {
        io::Error::other(error)
    }
}
