//! The limits of a quota, and what holds up its work.

use alloc::string::String;
use alloc::vec::Vec;

use crate::engine::ClusterState;
use crate::explain::condition::Conditions;
use crate::explain::events::event_reasons;
use crate::explain::holdup::{Holdup, holdup};
use crate::explain::limits::{LimitReader, LimitView};
use crate::explain::outlook::Stall;
use crate::explain::reason::StatusReason;
use crate::explain::stall::Stalls;
use crate::model::time::Instant;

impl ClusterState {
    /// What holds up or endangers the work of a pool or bucket, or of one tenant of a quota's pool. What the
    /// next job waits for comes first.
    #[must_use]
    pub fn reasons(&self, id: &str, tenant: Option<&str>, at: Instant) -> Vec<StatusReason> {
        Conditions::new(self.query_view()).reasons(id, tenant, at)
    }

    /// The pauses, backoffs and overrides that stop an event's jobs, and what its first queued jobs wait for.
    /// `scopes` come from [`ClusterState::scopes_of_event`].
    #[must_use]
    pub fn event_reasons(
        &self,
        event: &str,
        scopes: &[(String, bool)],
        at: Instant,
    ) -> Vec<StatusReason> {
        let scopes = scopes.iter().map(|(id, _)| id.as_str());
        event_reasons(self.query_view(), event, scopes, at.max(self.now()))
    }

    /// What holds up a pool's first head, or the first job that waits for a bucket. A pause or backoff
    /// counts even while nothing waits.
    #[must_use]
    pub fn stall(&self, name: &str, at: Instant) -> Option<Stall> {
        Stalls::new(self.query_view()).stall(name, at)
    }

    /// Why a queued job has no worker.
    #[must_use]
    pub fn worker_reason(&self, job: &str) -> Option<StatusReason> {
        Stalls::new(self.query_view()).worker_reason(job)
    }

    /// The earlier job that holds back a queued job, or its queue's head, although its gates are open.
    #[must_use]
    pub fn holdup(&self, job: &str, at: Instant) -> Option<Holdup> {
        holdup(self.query_view(), job, at)
    }

    /// The id of a job at the front of a queue that exceeds a rate, and which others pass (S138).
    #[must_use]
    pub fn oversized_job(&self, pool: &str) -> Option<&str> {
        Stalls::new(self.query_view()).oversized_job(pool)
    }

    /// The limits of a quota and then of each ancestor, a tenant's before the shared ones. Last come the
    /// tenant's limits in descendants, and the shared ones of those that it has used.
    #[must_use]
    pub fn limits<'a>(
        &'a self,
        quota: &str,
        tenant: Option<&'a str>,
        at: Instant,
    ) -> Vec<LimitView<'a>> {
        LimitReader::new(self.query_view()).limits(quota, tenant, at)
    }

    /// Whether the rate of a quota with this window ID would have `units` left, if unfinished work returned
    /// all that it was charged there.
    #[must_use]
    pub fn may_open_on_settlement(&self, window: &str, units: u64, at: Instant) -> bool {
        LimitReader::new(self.query_view()).may_open_on_settlement(window, units, at)
    }

    /// How many usage IDs of a quota and its descendants have only an estimate (S162).
    #[must_use]
    pub fn unsettled_usage(&self, quota: &str) -> u64 {
        LimitReader::new(self.query_view()).unsettled_usage(quota)
    }
}
