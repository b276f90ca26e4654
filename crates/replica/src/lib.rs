//! One node of a cluster: the state, its log and snapshots, and its peer connections.
//!
//! [`Replica`] is the entry point. Each layer imports only from those listed after it:
//!
//! - `node`: startup and the public handle.
//! - `rpc`: handlers for incoming peer requests.
//! - `leader`: proposals, lease expiry and read index rounds.
//! - `cluster`: membership, peer status, divergence detection and format upgrades.
//! - `core`: shared state, such as the clock, lease table and queues.
//! - `peer`: connections, outgoing requests and leader forwarding.
//! - [`store`]: the log, snapshots and state machine.
//! - `model`: configuration, status and error types.
//! - [`mod@format`]: Raft types, and their disk and wire encodings.
//! - `platform`: network, time and randomness.
//!
//! # Limitations
//!
//! - Only the transport authenticates peers ([`environment::Transport`]).
//! - Reads on a follower may be stale ([`Replica::copy_age`]).

#![forbid(unsafe_code)]

pub mod format;
pub mod store;

/// Backups, and new clusters from a backup or a surviving node.
pub mod backup {
    pub use crate::format::backup::{Header, Verifier};
    pub use crate::node::backup::{Backup, BackupError};
    pub use crate::store::rebuild::{FIRST_INDEX_MAX, Rebuilt, recover, restore};
}

mod cluster;
mod core;
mod leader;
mod model;
mod node;
mod peer;
mod platform;
mod rpc;

pub use crate::format::raft;
pub use crate::model::error;
pub use crate::platform::{environment, runtime};
pub use crate::store::state_machine;

pub use crate::cluster::membership::{ADDRESS_BYTES_MAX, MEMBERS_MAX};
pub use crate::cluster::problems::{Problem, ProblemKind};
pub use crate::cluster::upgrade::FormatBlocker;
pub use crate::cluster::warnings::{CLOCK_SKEW_MS_MAX, Warning, WarningKind};
pub use crate::core::leases::WorkerLease;
pub use crate::core::proposal_queue::{Proposed, QUEUED_BYTES_MAX, QUEUED_COMMANDS_MAX};
pub use crate::format::raft::NodeId;
pub use crate::format::wire::FORWARDED_BYTES_MAX;
pub use crate::model::config::{Config, Member, Start, UpgradePolicy};
pub use crate::model::error::ReplicaError;
pub use crate::model::request_error::{ForwardError, HeardError, MembershipError, ProposeError};
pub use crate::model::status::{Health, Leadership, MemberStatus, Report, Role, RoundTrip, Status};
pub use crate::model::timers::{Timer, Timers, TimersError};
pub use crate::node::renewals::Arrival;
pub use crate::node::replica::{Replica, SnapshotTaken};
pub use crate::peer::forward::ForwardedHandler;
pub use crate::store::data_dir::automatic_id;
pub use crate::store::state_machine::CopyEvent;
pub use crate::store::state_machine::spans::{RATE_SPANS_TARGET, set_remote_parent};
// Lets callers fill in `Config` without depending on the calendar crate.
pub use fermata_calendar::Zone;
pub use fermata_pool::state::FORMAT_LATEST;
