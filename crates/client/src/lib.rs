//! The Rust client for fermata: requests with leader failover, permits and workers.
//!
//! ```no_run
//! use std::time::Duration;
//!
//! use fermata_client::api::jobs::Wait;
//! use fermata_client::{Client, LaunchRequest};
//!
//! # async fn example() -> Result<(), fermata_client::ClientError> {
//! // One reachable node is enough: the client discovers the others.
//! let client = Client::connect(["http://n1:7400", "http://n2:7400", "http://n3:7400"])?;
//! let launch = LaunchRequest {
//!     event: Some("sync".to_owned()),
//!     id: Some("sync-2026-03-02".to_owned()), // makes retries safe
//!     ..LaunchRequest::default()
//! };
//! let job = client.launch_and_wait(launch, Wait::End, Duration::from_secs(60)).await?;
//! println!("{} has succeeded: {}", job.id, job.has_succeeded());
//! # Ok(()) }
//! ```
//!
//! There are three ways to use a cluster. Each has an example in `examples/` that runs against
//! `fermata dev`:
//!
//! - Launch jobs for workers to execute: [`Client::launch`].
//! - Hold a self-renewing [`permit`] while your own code runs: [`Client::permit`].
//! - Run a [`worker`] that executes jobs with an async function: [`Client::worker`].
//!
//! All need a Tokio runtime. The request and response types are in [`api`].
//!
//! # Failover and retries
//!
//! A [`Client`] starts with some node URLs and discovers the rest from response headers. It sends
//! each request to the presumed leader and tries other nodes on failure. Idempotent requests are
//! retried with backoff and jitter until the deadline. Launches are idempotent because they always
//! have an id, and confirmations and completions because they name their attempt (S40).
//!
//! A failed request was either rejected ([`ClientError::Refused`]), certainly not applied
//! ([`ClientError::Unavailable`]), or possibly applied ([`ClientError::Unknown`]).
//!
//! Numbers such as S40 refer to the rules in the repository's `crates/pool/SEMANTICS.md`.
//!
//! # Costs, backoff and tenants
//!
//! The methods named `*_extended` use the types of [`api::extended`], which add `cost`, `tenant`
//! and `inherit_rates` to the released ones. A [`Report`] gives an attempt's actual cost, or says
//! that it was throttled. [`Client::back_off`] pauses a key, and [`Client::take`] checks a rate
//! without a job. All need cluster format 2; see `docs/quotas.md` in the repository.
//!
//! # API keys and TLS
//!
//! [`Client::builder`] takes an API key and the CA for `https://` URLs. The library reads no
//! `FERMATA_*` variables. [`ClientError::is_unauthenticated`], [`ClientError::is_forbidden`] and
//! [`ClientError::is_tls`] identify the related errors.
//!
//! # Newer servers
//!
//! The client ignores unknown response fields. It replaces or omits unknown enum values and logs a
//! warning. `docs/client-compatibility.md` in the repository lists the fallbacks.
//!
//! # Caveats
//!
//! - A client is bound to the first cluster that responds. If that cluster is recreated, requests
//!   fail with `wrong_cluster` and you need a new client.
//! - Resets, membership changes and leadership transfers are not retried after an unknown outcome.
//! - A retry after a lost response can conflict with its own first attempt. A conditional `PUT`
//!   then returns `revision_conflict`; a delete returns `event_missing`, `unknown_category` or
//!   `unknown_server`; and a completion returns `stale_attempt` if another attempt follows.

#![forbid(unsafe_code)]

mod batches;
mod description;
mod endpoints;
mod error;
mod notify;
pub mod permit;
mod response;
mod size;
mod transport;
pub mod worker;

pub use batches::{batches, batches_extended};
pub use endpoints::quotas::Take;
pub use endpoints::report::Report;
pub use error::{Cause, ClientError};
pub use fermata_tls::{TlsError, Trust};
pub use permit::{
    Permit, PermitError, PermitLease, PermitOptions, PermitOutcome, PermitStop, RequeuedPermit,
};
pub use transport::Client;
pub use transport::builder::ClientBuilder;
pub use transport::download::Download;
pub use transport::options::ClientOptions;

/// The request and response types of the HTTP API.
pub use fermata_api as api;
pub use fermata_api::jobs::LaunchRequest;
