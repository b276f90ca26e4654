//! Lets `fermata exec` borrow the slots of the `exec` commands that it runs under (S142).
//!
//! Each one passes the list of enclosing permits to its command. `FERMATA_PERMIT` is not enough: the
//! innermost permit may be of another cluster or owner, and says nothing of tenants further out.

use fermata_api::jobs::Job;
use fermata_api::problem::ErrorCode;
use fermata_client::AcquireError;
use fermata_ids as ids;
use serde::{Deserialize, Serialize};
use tracing::warn;

pub(super) const VARIABLE: &str = "FERMATA_ENCLOSING";

/// Older formats do not count borrowers, so parallel commands would exceed the limit.
const COUNTED_FORMAT: u32 = 5;

/// The enclosing permits, innermost first.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(super) struct Enclosing(Vec<Level>);

#[derive(Clone, Debug, Serialize, Deserialize)]
struct Level {
    quota: String,
    tenant: Option<String>,
    /// The permit's id, if it may lend.
    lender: Option<String>,
}

impl Enclosing {
    pub(super) fn from_environment() -> Self {
        let text = std::env::var(VARIABLE).unwrap_or_default();
        serde_json::from_str(&text).unwrap_or_default()
    }

    /// Keeps only the tenants. The outer slots are in use, so no command further in borrows them.
    pub(super) fn stop_lending(&mut self) {
        for level in &mut self.0 {
            level.lender = None;
        }
    }

    /// The tenant of the innermost permit of this quota.
    pub(super) fn tenant(&self, quota: &str) -> Option<String> {
        let level = self.0.iter().find(|level| level.quota == quota)?;
        level.tenant.clone()
    }

    pub(super) fn lenders(&self) -> impl Iterator<Item = &str> {
        self.0.iter().filter_map(|level| level.lender.as_deref())
    }

    /// The value of [`VARIABLE`] for a command that runs under `permit`.
    pub(super) fn with(&self, permit: Option<&Job>, format: Option<u32>) -> Option<String> {
        let own = permit.and_then(|job| {
            Some(Level {
                quota: job.quota.clone()?,
                tenant: job.tenant.clone(),
                lender: (format >= Some(COUNTED_FORMAT)).then(|| job.id.clone()),
            })
        });
        let levels = Vec::from_iter(own.iter().chain(&self.0));
        if levels.is_empty() {
            return None;
        }
        serde_json::to_string(&levels).ok()
    }
}

/// Whether the cluster rejects the lender, or is too old to lend.
pub(super) fn rejects_lender(error: &AcquireError) -> bool {
    let AcquireError::Refused(problem) = error else {
        return false;
    };
    problem.field.as_deref() == Some("borrows")
        || [ErrorCode::UnknownField, ErrorCode::MembershipConflict].contains(&problem.code)
}

/// `exec` cannot borrow the slot of a worker's job, so such jobs deadlock if they hold every slot.
pub(super) fn warn_inside_job(quota: Option<&str>) {
    if let Some(quota) = quota
        && std::env::var("FERMATA_POOL") == Ok(ids::join(ids::CAPACITY, quota))
    {
        warn!(
            quota,
            "this job already holds a slot of the quota, so waiting for another can deadlock; \
             use `fermata quota take`, which needs no slot"
        );
    }
}
