//! Remembers that the cluster is too old for `confirm`, so that not every permit has to find out.

use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use tokio::time::Instant;

use super::Client;

/// How long an upgrade of the cluster can go unnoticed.
const REMEMBER_FOR: Duration = Duration::from_secs(60);

#[derive(Debug, Default)]
pub(super) struct ConfirmSupport {
    rejected_at: Mutex<Option<Instant>>,
}

impl Client {
    pub(crate) fn may_support_confirm(&self) -> bool {
        self.confirm_rejected_at()
            .is_none_or(|at| at.elapsed() >= REMEMBER_FOR)
    }

    pub(crate) fn record_unsupported_confirm(&self) {
        *self.confirm_rejected_at() = Some(Instant::now());
    }

    fn confirm_rejected_at(&self) -> MutexGuard<'_, Option<Instant>> {
        let rejected_at = self.shared.confirm_support.rejected_at.lock();
        rejected_at.unwrap_or_else(PoisonError::into_inner)
    }
}
