//! Explains why a job waits, or what a submission would do.
//!
//! Lists are truncated to [`SHOWN_MAX`] items, so the cost does not depend on the number of jobs,
//! pools or workers. Jobs that compete for the same workers are not listed.

use crate::model::definitions::Override;
use crate::model::limits::Mode;
use crate::model::outcome::{JobStatus, Reason};
use crate::model::scope::Gate;
use crate::model::time::Instant;
use crate::query::pools::WindowView;
use alloc::boxed::Box;
use alloc::string::String;
use alloc::vec::Vec;

/// Maximum number of jobs or workers listed per gate.
pub const SHOWN_MAX: usize = 16;

/// A job's status, its gates and its predicted start.
#[derive(Clone, Debug)]
pub struct Why<'a> {
    /// The actual status, or the predicted one in a dry run.
    pub status: JobStatus,
    /// The pool's name, or `None` until the limits are resolved (S8).
    pub pool: Option<String>,
    /// The number of jobs ahead, if queued.
    pub position: Option<u64>,
    /// The head of the queue, if that is another job.
    pub behind: Option<&'a str>,
    /// The gate at which the job is registered, if it is the head (S20).
    pub waits_for: Option<Gate>,
    /// The gates in evaluation order (S12). Empty once the job has ended.
    pub gates: Vec<GateView<'a>>,
    /// The earliest start time. `None` if the job will be aborted, or waiting alone cannot start
    /// it.
    pub earliest: Option<Instant>,
    /// Whether `earliest` is exact. It is only a lower bound if another job is ahead in the queue,
    /// other jobs compete for its buckets or workers, the queue may change during its delay, or its
    /// limits are unresolved (S8).
    pub is_exact: bool,
    /// When and why the job will be aborted if only time passes.
    pub aborts: Option<(Instant, Reason)>,
    /// Whether a waiting job's event was deleted. Its next evaluation aborts it, unless the event
    /// is recreated first (S10).
    pub event_is_missing: bool,
}

/// The state of one gate for a job.
#[derive(Clone, Debug)]
pub struct GateView<'a> {
    /// Whether the gate would admit the job now.
    pub is_open: bool,
    /// When a closed gate opens, if time alone opens it.
    pub opens_at: Option<Instant>,
    /// The gate's type and usage.
    pub what: What<'a>,
}

/// The type and usage of a gate.
#[derive(Clone, Debug)]
pub enum What<'a> {
    /// The pool's concurrency.
    Slot {
        /// Jobs in `starting` and `active`.
        running: u32,
        /// The effective concurrency limit. `None` means unlimited.
        amount: Option<u32>,
        /// Some of the jobs that hold the slots, oldest first.
        holders: Vec<&'a str>,
        /// The override, if it sets the concurrency.
        sizes: Option<&'a Override>,
    },
    /// The pool's rate, or a bucket.
    Rate {
        /// The pool's or bucket's name.
        name: String,
        /// What to do when the rate is exhausted. If unset, the queue limit decides.
        mode: Option<Mode>,
        /// The open window, if any.
        window: Option<Box<WindowView<'a>>>,
        /// The limit of the open window, or of the one that the job would open.
        max: u32,
        /// The override, if it sets the rate.
        sizes: Option<&'a Override>,
        /// For a bucket, the heads of other pools that may use it first, in queue order. They may
        /// be waiting at any gate (S20).
        ahead: Vec<&'a str>,
    },
    /// Worker capacity.
    Worker {
        /// The job's weight.
        weight: u32,
        /// Some of the targeted workers.
        workers: Vec<WorkerRoom<'a>>,
    },
}

/// A targeted worker and its free capacity.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct WorkerRoom<'a> {
    /// Its id.
    pub id: &'a str,
    /// Whether the worker is sending heartbeats.
    pub online: bool,
    /// Whether the worker is enabled.
    pub enabled: bool,
    /// Whether it is finishing its jobs before it exits.
    pub is_draining: bool,
    /// Whether it cannot begin jobs for now (S232).
    pub is_busy: bool,
    /// Free capacity, or `None` if unlimited. 0 while offline, disabled or draining.
    pub room: Option<u32>,
    /// The additional capacity that this job needs.
    pub missing: u32,
}

impl Why<'_> {
    pub(super) fn new(status: JobStatus, pool: Option<String>) -> Self {
        Why {
            status,
            pool,
            position: None,
            behind: None,
            waits_for: None,
            gates: Vec::new(),
            earliest: None,
            is_exact: false,
            aborts: None,
            event_is_missing: false,
        }
    }
}
