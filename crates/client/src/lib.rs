//! The Rust client for fermata: requests with leader failover, permits and workers.
//!
//! ```no_run
//! use std::time::Duration;
//!
//! use fermata_client::Client;
//! use fermata_client::api::jobs::Wait;
//!
//! # async fn example() -> Result<(), fermata_client::ClientError> {
//! // One reachable node is enough: the client discovers the others.
//! let client = Client::connect(["http://n1:7400", "http://n2:7400", "http://n3:7400"])?;
//! let job = client
//!     .submit("sync")
//!     .id("sync-2026-03-02") // makes retries safe
//!     .tenant("acme")
//!     .wait(Wait::End)
//!     .timeout(Duration::from_secs(60))
//!     .send()
//!     .await?;
//! println!("{} has succeeded: {}", job.id, job.has_succeeded());
//! # Ok(()) }
//! ```
//!
//! There are three ways to use a cluster. Each has an example in `examples/` that runs against
//! `fermata dev`:
//!
//! - Submit jobs for workers to execute: [`Client::submit`].
//! - Hold a self-renewing [`permit`] while your own code runs: [`SubmitBuilder::permit`].
//! - Run a [`worker`] that executes jobs with an async function: [`Client::worker`].
//!
//! All need a Tokio runtime. A request with options is a builder, which does nothing until it is
//! sent. The request and response types are in [`api`].
//!
//! # Failover and retries
//!
//! A [`Client`] starts with some node URLs and discovers the rest from response headers. It sends
//! each request to the presumed leader and tries other nodes on failure. Idempotent requests are
//! retried with backoff and jitter until the deadline. Submissions are idempotent because they always
//! have an id, and confirmations and completions because they name their attempt (S40).
//!
//! A failed request was either rejected ([`ClientError::problem`]), certainly not applied
//! ([`ClientError::Unavailable`]), or possibly applied ([`ClientError::Unknown`]).
//!
//! Numbers such as S40 refer to the rules in the repository's `crates/pool/SEMANTICS.md`.
//!
//! # Concurrent calls
//!
//! A lone call is sent at once on its own route. Beyond four at a time, submissions, takes, charges,
//! renewals, completions and cancellations share `POST /v1/batch` requests, and waits for jobs and
//! permits share one watch. Each call keeps its own result, deadline and retries. If a node or a
//! proxy rejects these routes, the client sends calls separately for the next minute.
//! [`ClientBuilder::combine_requests`] turns sharing off.
//!
//! # Quotas, costs and tenants
//!
//! [`Client::put_quota`] stores a named set of limits, under which a submission or permit
//! [runs](SubmitBuilder::quota). [`Client::take_quota`] and [`Client::charge_quota`] use its rates
//! without a job, and [`Client::credit_quota`] adds to a budget for its current period.
//!
//! A submission can have a [cost](SubmitBuilder::cost) and a [tenant](SubmitBuilder::tenant). A
//! [`Report`] gives an attempt's actual cost, or says that it was throttled. [`Client::back_off`]
//! pauses a key, and [`Client::take`] checks a rate without a job. See `docs/quotas.md` in the
//! repository.
//!
//! # API keys and TLS
//!
//! [`Client::builder`] takes an API key and the CA for `https://` URLs. The library reads no
//! `FERMATA_*` variables. [`ClientError::is_unauthenticated`], [`ClientError::is_forbidden`] and
//! [`ClientError::is_tls`] identify the related errors.
//!
//! # Versions
//!
//! Upgrade the nodes before their clients. The client ignores unknown response fields. It replaces or
//! omits unknown enum values and logs a warning. `docs/reference/upgrades.md` in the repository lists
//! the fallbacks.
//!
//! # Caveats
//!
//! - If another cluster replaces the first at a configured URL, as after a restore, the client moves
//!   to it within 5 s. Permits and workers do not, and writes with an unknown outcome are not retried.
//! - Resets, membership changes and leadership transfers are not retried after an unknown outcome.
//! - A retry after a lost response can conflict with its own first attempt. A conditional `PUT`
//!   then returns `revision_conflict`; a delete returns `event_missing`, `unknown_category`,
//!   `unknown_pool` or `unknown_server`; and a completion returns `stale_attempt` if another
//!   attempt follows.

#![forbid(unsafe_code)]

// The layers, from the top: `permit` and `worker`, `endpoints` (one file per resource),
// `transport` (node selection, retries, batches and the watch), and `response` (decoding).
mod batches;
mod endpoints;
mod error;
mod ids;
mod notify;
pub mod permit;
mod response;
mod size;
mod transport;
pub mod worker;

pub use batches::split_batches;
pub use endpoints::attempts::CompleteBuilder;
pub use endpoints::batch::BatchBuilder;
pub use endpoints::credits::CreditBuilder;
pub use endpoints::jobs::ListJobsBuilder;
pub use endpoints::long_poll::WaitBuilder;
pub use endpoints::quota_use::{ChargeBuilder, TakeBuilder, TakeOutcome};
pub use endpoints::quotas::Take;
pub use endpoints::report::Report;
pub use endpoints::submit::SubmitBuilder;
pub use error::{Cause, ClientError};
pub use fermata_tls::{TlsError, Trust};
pub use permit::{
    AcquireError, FinishBuilder, Finished, Permit, PermitBuilder, PermitLease, PermitOptions,
    PermitStop, RequeuedPermit,
};
pub use transport::Client;
pub use transport::builder::ClientBuilder;
pub use transport::download::Download;
pub use transport::options::ClientOptions;

/// The request and response types of the HTTP API.
pub use fermata_api as api;
pub use fermata_api::jobs::{Job, Launch};
