//! Links between jobs and their reruns, and the audit records of bulk actions (S100).

use alloc::boxed::Box;
use alloc::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::model::job::JobNumber;

/// Refers to a job that may have been evicted. Stored since format 3.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct JobLink {
    /// Identifies the job, since an id can be reused.
    pub number: JobNumber,
    /// The id that the job had when the link was made.
    pub id: Arc<str>,
}

impl JobLink {
    /// A link to the job with this number and id.
    #[must_use]
    pub fn new(number: JobNumber, id: Arc<str>) -> Self {
        Self { number, id }
    }
}

/// What the jobs that replace each other have in common (S186). Stored since format 7.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct ReplacedKey {
    pub(crate) owner: Option<Box<str>>,
    pub(crate) event: Box<str>,
    pub(crate) dedup_key: Box<str>,
    pub(crate) tenant: Option<Box<str>>,
}

/// What a bulk action does to each job. Stored by position: only append variants.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum BulkKind {
    /// Reruns it.
    Retry,
    /// Cancels it.
    Cancel,
    /// Dismisses it. Since format 4.
    Dismiss,
}

/// One step of a bulk action, for the audit log. Stored since format 3.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct BulkStep {
    /// The action.
    pub kind: BulkKind,
    /// The request's filter as JSON.
    #[serde(with = "serde_bytes")]
    pub filter: Box<[u8]>,
    /// The number of jobs to add to the record.
    pub jobs: u64,
    /// Whether an earlier step may have written the record.
    pub continues: bool,
}

impl BulkStep {
    /// The first step of an action, before it has changed a job.
    #[must_use]
    pub fn new(kind: BulkKind, filter: Box<[u8]>) -> Self {
        Self {
            kind,
            filter,
            jobs: 0,
            continues: false,
        }
    }
}
