//! Talks to the leader. [`machine`] decides without I/O, and [`worker_loop`] performs its orders.

mod lease;
mod ledger;
mod live;
mod machine;
mod orders;
mod polls;
mod recent_starts;
mod registration;
mod worker_loop;

pub(super) use worker_loop::WorkerLoop;

/// The time since the worker's start.
type Time = std::time::Duration;

const NEVER: Time = Time::MAX;
