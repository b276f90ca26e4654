//! Remembers that a proxy before the cluster refuses a route, so that not every call has to
//! find out.

use std::sync::atomic::Ordering;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use tokio::time::Instant;

use super::Client;
use crate::error::Cause;

/// How long a change of the proxy can go unnoticed.
const REMEMBER_FOR: Duration = Duration::from_secs(60);
/// Consecutive unexplained failures that a route which has worked may have, as in a failover.
const FAILURES_MAX: u32 = 8;

#[derive(Debug)]
pub(super) struct Support {
    is_enabled: bool,
    evidence: Mutex<Evidence>,
}

#[derive(Debug, Default)]
struct Evidence {
    rejected_at: Option<Instant>,
    failures_left: u32,
}

impl Support {
    pub(super) fn new(is_enabled: bool) -> Self {
        Self {
            is_enabled,
            evidence: Mutex::default(),
        }
    }

    /// Whether to use the feature.
    pub(super) fn is_likely(&self) -> bool {
        let rejected_at = self.lock().rejected_at;
        self.is_enabled && rejected_at.is_none_or(|at| at.elapsed() >= REMEMBER_FOR)
    }

    pub(super) fn record_success(&self) {
        self.lock().failures_left = FAILURES_MAX;
    }

    pub(super) fn record_rejection(&self) {
        *self.lock() = Evidence {
            rejected_at: Some(Instant::now()),
            failures_left: 0,
        };
    }

    /// Counts the failures with which a proxy may turn down a path that it does not know.
    pub(super) fn record_failure(&self, cause: &Cause) {
        let is_unexplained = match cause {
            Cause::Broken { .. } | Cause::OtherCluster { .. } | Cause::Tls { .. } => true,
            Cause::Answered { code, .. } => code.is_none(),
            _ => false,
        };
        if !is_unexplained {
            return;
        }
        let mut evidence = self.lock();
        match evidence.failures_left.checked_sub(1) {
            Some(left) => evidence.failures_left = left,
            None => evidence.rejected_at = Some(Instant::now()),
        }
    }

    fn lock(&self) -> MutexGuard<'_, Evidence> {
        self.evidence.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Client {
    /// The cluster's format as of the leader's last response. It needs no request, and is `None`
    /// before the first response.
    #[must_use]
    pub fn last_seen_format(&self) -> Option<u32> {
        Some(self.shared.format.load(Ordering::Relaxed)).filter(|format| *format > 0)
    }

    pub(super) fn record_format(&self, header: Option<&str>) {
        let format = header.and_then(|it| it.parse().ok()).unwrap_or(0);
        self.shared.format.store(format, Ordering::Relaxed);
    }
}
