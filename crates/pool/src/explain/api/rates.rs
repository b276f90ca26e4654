//! Which rate denies a request, and when to try again.

use alloc::vec::Vec;

use crate::engine::ClusterState;
use crate::explain::reason::StatusReason;
use crate::explain::retry_after::RetryAdvisor;
use crate::explain::scarcest_rate::RateLeft;
use crate::model::batch::TakeBatch;
use crate::model::named_quota::QuotaUse;
use crate::model::quota::Take;
use crate::model::time::{Calendar, Instant};
use crate::query::JobRate;

impl ClusterState {
    /// The first time at or after `at` when the scope's rate allows a start, if only time passes.
    /// Accounts for backoffs and override expiry. Returns `None` if a permanent override blocks the rate.
    #[must_use]
    pub fn rate_opens_at(
        &self,
        name: &str,
        at: Instant,
        calendar: Calendar<'_>,
    ) -> Option<Instant> {
        self.rate_allows_at(name, 1, at, calendar)
    }

    /// Like [`ClusterState::rate_opens_at`], for this many units.
    #[must_use]
    pub fn rate_allows_at(
        &self,
        name: &str,
        units: u64,
        at: Instant,
        calendar: Calendar<'_>,
    ) -> Option<Instant> {
        RetryAdvisor::new(self.query_view()).rate_allows_at(name, units, None, at, calendar)
    }

    /// The time at which a take would succeed: `at` or the state's timestamp if it would now, and
    /// otherwise a lower bound. Returns `None` if a permanent override blocks it (S72).
    #[must_use]
    pub fn take_opens_at(
        &self,
        take: &Take,
        at: Instant,
        calendar: Calendar<'_>,
    ) -> Option<Instant> {
        RetryAdvisor::new(self.query_view()).take_opens_at(take, at, calendar)
    }

    /// A lower bound for the time at which a take from a quota would pass. Returns `None` if it is
    /// invalid, or waiting alone does not help (S86).
    #[must_use]
    pub fn quota_use_opens_at(
        &self,
        request: &QuotaUse,
        at: Instant,
        calendar: Calendar<'_>,
    ) -> Option<Instant> {
        RetryAdvisor::new(self.query_view()).quota_use_opens_at(request, at, calendar)
    }

    /// Whether a new take without a timeout would certainly be denied at `at`. It is false for an
    /// invalid take, which has another error (S86).
    #[must_use]
    pub fn denies_quota_use(
        &self,
        request: &QuotaUse,
        at: Instant,
        calendar: Calendar<'_>,
    ) -> bool {
        RetryAdvisor::new(self.query_view()).denies_quota_use(request, at, calendar)
    }

    /// When the scope's rate is fully replenished, if only time passes. Returns `None` if it
    /// already is, or if the time is unknown.
    #[must_use]
    pub fn rate_resets_at(
        &self,
        name: &str,
        at: Instant,
        calendar: Calendar<'_>,
    ) -> Option<Instant> {
        RetryAdvisor::new(self.query_view()).rate_resets_at(name, at, calendar)
    }

    /// The first time at or after `at` when a resubmission of an aborted job would start, or
    /// queue if it has no queue timeout.
    /// Returns `None` if waiting alone does not help, or if other jobs compete for the capacity.
    #[must_use]
    pub fn admits_at(&self, id: &str, at: Instant, calendar: Calendar<'_>) -> Option<Instant> {
        RetryAdvisor::new(self.query_view()).admits_at(id, at, calendar)
    }

    /// The rate that allows the fewest further requests, and among equals the one that recovers last.
    pub fn scarcest(
        &self,
        rates: impl IntoIterator<Item = JobRate>,
        at: Instant,
        calendar: Calendar<'_>,
    ) -> Option<JobRate> {
        RetryAdvisor::new(self.query_view()).scarcest(rates, at, calendar)
    }

    /// The [scarcest](ClusterState::scarcest) rate of a take. `None` if the take is invalid or has no rate.
    #[must_use]
    pub fn scarcest_rate(
        &self,
        request: &QuotaUse,
        at: Instant,
        calendar: Calendar<'_>,
    ) -> Option<RateLeft> {
        RetryAdvisor::new(self.query_view()).scarcest_rate(request, at, calendar)
    }

    /// The same for each take of a batch, whether or not its costs are valid. Empty if the quota does not exist.
    #[must_use]
    pub fn scarcest_rates(
        &self,
        batch: &TakeBatch,
        at: Instant,
        calendar: Calendar<'_>,
    ) -> Vec<Option<RateLeft>> {
        RetryAdvisor::new(self.query_view()).scarcest_rates(batch, at, calendar)
    }

    /// The seconds until a rate has more units, and at least enough for the request.
    #[must_use]
    pub fn recovers_in_s(
        &self,
        rate: &JobRate,
        at: Instant,
        calendar: Calendar<'_>,
    ) -> Option<u64> {
        RetryAdvisor::new(self.query_view()).recovers_in_s(rate, at, calendar)
    }

    /// The rate, backoff, reservation or slowdown that holds a tenant's request with these rates in a pool.
    #[must_use]
    pub fn denial(
        &self,
        rates: &[JobRate],
        (pool, tenant): (&str, Option<&str>),
        at: Instant,
        calendar: Calendar<'_>,
    ) -> Option<StatusReason> {
        RetryAdvisor::new(self.query_view()).denial(rates, pool, tenant, at, calendar)
    }
}
