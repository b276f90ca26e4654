//! One member of a cluster: the pool, its log and snapshots on disk, and its peers.
//!
//! # The map
//!
//! - [`Replica`] is what the edge calls, `core` what all parts share, `open` puts them together.
//! - `driver` is what only a leader does: it gathers commands into entries, lets time pass, and ends
//!   `leases`. `confirm` asks whether it still leads, `standing` how the others are; `clock` makes the only
//!   stamp.
//! - [`state_machine`] stands between openraft and the pool, [`store`] is the disk, [`mod@format`] its bytes,
//!   `peer` the network.
//! - `membership` lets members in and out, `digests` stops one whose state differs.
//!
//! # Caveats
//!
//! - Peers are not authenticated.
//! - What a member reads of its own copy is old where it does not lead ([`Replica::copy_age`]).

#![forbid(unsafe_code)]

mod clock;
mod config;
mod confirm;
mod copy_age;
mod core;
mod digests;
mod driver;
pub mod environment;
pub mod error;
pub mod format;
mod leases;
mod membership;
mod open;
mod peer;
pub mod raft;
mod refused;
mod replica;
pub mod runtime;
mod spans;
mod standing;
pub mod state_machine;
mod status;
pub mod store;
mod upgrade;

pub use config::{Config, Member, NodeId, Start, Timing};
pub use driver::{QUEUED_BYTES_MAX, QUEUED_COMMANDS_MAX};
pub use error::ReplicaError;
// Whoever opens a member names its zone, and needs no other of the calendar.
pub use fermata_calendar::Zone;
pub use fermata_pool::state::FORMAT_LATEST;
pub use format::wire::FORWARDED_BYTES_MAX;
pub use membership::{ADDRESS_BYTES_MAX, MEMBERS_MAX};
pub use refused::{ForwardError, HeardError, MembershipError, ProposeError};
pub use replica::{Arrival, ForwardedHandler, Proposed, Replica, ServerLease, SnapshotTaken};
pub use spans::RATE_SPANS_TARGET;
pub use standing::{CLOCK_SKEW_MS_MAX, Report, Warning, WarningKind};
pub use state_machine::CopyEvent;
pub use status::{Leadership, MemberStatus, Role, Status};
pub use upgrade::{FormatBlocker, UpgradePolicy};
