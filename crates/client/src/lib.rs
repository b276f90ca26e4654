//! Talking to a fermata cluster: calls that survive a change of leader, permits, and workers.
//!
//! ```no_run
//! use std::time::Duration;
//!
//! use fermata_client::api::jobs::Wait;
//! use fermata_client::{Client, LaunchRequest};
//!
//! # async fn example() -> Result<(), fermata_client::ClientError> {
//! // One that answers is enough: the leader and the other nodes are learned from it.
//! let client = Client::connect(["http://n1:7400", "http://n2:7400", "http://n3:7400"])?;
//! let launch = LaunchRequest {
//!     event: Some("sync".to_owned()),
//!     id: Some("sync-2026-03-02".to_owned()), // harmless to repeat
//!     ..LaunchRequest::default()
//! };
//! let job = client.launch_and_wait(launch, Wait::End, Duration::from_secs(60)).await?;
//! println!("{} has succeeded: {}", job.id, job.has_succeeded());
//! # Ok(()) }
//! ```
//!
//! There are three ways to use a cluster, and an example of each in `examples/`, which runs beside
//! `fermata dev`:
//!
//! - *launch* jobs that workers execute: [`Client::launch`], and the other calls of a [`Client`];
//! - hold a *permit* while this program does something itself: [`Client::permit`], a guard that
//!   renews itself ([`permit`]);
//! - be a *worker*, which executes jobs with an async function: [`Client::worker`] ([`worker`]).
//!
//! All of them need a Tokio runtime. The types of the HTTP contract are in [`api`].
//!
//! # What a call does
//!
//! A [`Client`] is told of some nodes, and learns the others from the headers of the answers. It sends
//! every call to the node that it believes to lead, and goes round the nodes it knows when one does not
//! answer. Each call has one deadline; within it, whatever is harmless to repeat is
//! repeated, with pauses that grow and vary.
//!
//! What makes a repetition harmless is the identity of the request (S40): a launch always carries
//! an id, given by the caller or made here, and confirmations and completions name their attempt.
//! So there are three ways in which a call can fail, and they are three variants of
//! [`ClientError`]: it was *refused*, with a problem that says why; it was certainly not done,
//! because no node could do it (*unavailable*); or it may have been done (*unknown*), because an
//! answer was lost and none came since.
//!
//! Numbers such as S40 name the rules of fermata: `crates/pool/SEMANTICS.md` in its repository. The words
//! before them say what matters here.
//!
//! # Newer servers
//!
//! The client ignores unknown response fields. It replaces or omits unknown enum values and logs a
//! warning. `docs/client-compatibility.md` in the repository lists the fallbacks.
//!
//! # Caveats
//!
//! - No TLS and no keys yet: plain `http://` only.
//! - A client stays with the cluster that answered it first. One that is founded anew in its place refuses
//!   the calls (`wrong_cluster`), and wants a new client.
//! - Calls that are not harmless to repeat (resets, changes of members, hand-overs) are not
//!   repeated once their outcome is unknown.
//! - A call that was repeated after a lost answer can meet its own effect: a conditional `PUT` is
//!   then answered `revision_conflict`, a delete that there is nothing to delete (`event_missing`,
//!   `unknown_category`, `unknown_server`), and the end of an attempt that is followed by another
//!   `stale_attempt`.

#![forbid(unsafe_code)]

mod batches;
mod calls;
mod client;
mod description;
mod error;
mod nodes;
pub mod permit;
mod replace;
mod response;
mod size;
mod told;
pub mod worker;

pub use batches::batches;
pub use client::{Client, ClientOptions};
pub use error::{Cause, ClientError};
pub use permit::{Permit, PermitError, PermitLease, PermitOptions, PermitStop};

/// The HTTP contract: what is sent and answered.
pub use fermata_api as api;
pub use fermata_api::jobs::LaunchRequest;
