//! Each limit in effect for a quota and an optional tenant (S163).

use alloc::vec::Vec;

use crate::model::named_quota::{QUEUE_DEFAULT, Quota, QuotaRate, pool_of};
use crate::model::time::Instant;
use crate::parts::gates::Gates;
use crate::query::{QueryView, RateUsage};

/// What a limit counts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Measure<'a> {
    /// Running jobs.
    Max,
    /// Waiting jobs and takes.
    Queue,
    /// The units of a rate.
    Rate(&'a QuotaRate),
}

/// One limit in effect.
#[derive(Clone, Debug)]
pub struct LimitView<'a> {
    /// What it counts.
    pub measure: Measure<'a>,
    /// The quota that defines it.
    pub quota: &'a Quota,
    /// Set for a per-tenant limit.
    pub tenant: Option<&'a str>,
    /// Its use. Unless it is a rate, the window is the quota's pool.
    pub usage: RateUsage,
}

/// A quota's shared limits, or those of one of its tenants.
pub(super) type Owner<'a> = (&'a Quota, Option<&'a str>);

/// Reads the limits in effect for a quota, and what settlements could return to them.
#[derive(Clone, Copy)]
pub(super) struct LimitReader<'a> {
    pub(super) gates: Gates<'a>,
    pub(super) query: QueryView<'a>,
}

impl<'a> LimitReader<'a> {
    pub(super) fn new(query: QueryView<'a>) -> Self {
        Self {
            gates: query.gates,
            query,
        }
    }

    /// See `ClusterState::limits`.
    pub(super) fn limits(
        self,
        quota: &str,
        tenant: Option<&'a str>,
        at: Instant,
    ) -> Vec<LimitView<'a>> {
        let mut limits = Vec::new();
        for (owner, tenant) in self.owners(quota, tenant) {
            limits.extend(self.rate_limits(owner, tenant, at));
            limits.extend(
                self.job_limits(owner, tenant, quota, at)
                    .into_iter()
                    .flatten(),
            );
        }
        limits
    }

    pub(super) fn owners(self, quota: &str, tenant: Option<&'a str>) -> Vec<Owner<'a>> {
        let mut owners = Vec::new();
        for quota in self.query.quota_lineage(quota) {
            owners.extend(tenant.map(|_| (quota, tenant)));
            owners.push((quota, None));
        }
        let pools = tenant
            .and(self.gates.definitions.pool_of_quota(quota))
            .into_iter();
        for pool in pools.flat_map(|pool| self.gates.definitions.subtree(pool).skip(1)) {
            let Some(stored) = self.gates.definitions.quota_at(pool) else {
                continue;
            };
            let is_used = tenant.is_some_and(|it| {
                self.gates
                    .ledger
                    .has_account(&stored.quota.name, &it.into())
            });
            owners.push((&stored.quota, tenant));
            owners.extend(is_used.then_some((&stored.quota, None)));
        }
        owners
    }

    pub(super) fn rate_limits(
        self,
        quota: &'a Quota,
        tenant: Option<&'a str>,
        at: Instant,
    ) -> impl Iterator<Item = LimitView<'a>> {
        let pool = self
            .gates
            .definitions
            .pool_of_quota(&quota.name)
            .unwrap_or_default();
        let rates = self.gates.definitions.rates_of(quota, tenant).iter();
        rates.map(move |rate| LimitView {
            measure: Measure::Rate(rate),
            quota,
            tenant,
            usage: self.query.rate_usage(
                pool,
                rate,
                quota.window_id(rate, tenant),
                at.max(self.gates.now()),
            ),
        })
    }

    fn job_limits(
        self,
        quota: &'a Quota,
        tenant: Option<&'a str>,
        viewed: &str,
        at: Instant,
    ) -> [Option<LimitView<'a>>; 2] {
        let (max, queue) = if let Some(tenant) = tenant {
            let limits = self.gates.definitions.limits_of(quota, tenant);
            (limits.max, limits.queue)
        } else {
            let r#override = self.query.override_of_max(&pool_of(&quota.name));
            let max = r#override.and_then(|it| it.amount).map(u64::from);
            // An ancestor's queue covers its descendants only if somebody has set its length.
            let is_set = self.gates.features().limits_queues_of_descendants()
                && quota.queue != QUEUE_DEFAULT;
            (
                max.or(quota.max),
                (is_set || *quota.name == *viewed).then_some(quota.queue),
            )
        };
        [(Measure::Max, max), (Measure::Queue, queue)].map(|(measure, limit)| {
            let (limit, jobs) = (limit?, self.query.quota_usage(&quota.name, tenant, at)?);
            let used = match measure {
                Measure::Max => jobs.running,
                _ => jobs.queued,
            };
            let usage = RateUsage {
                window: pool_of(&quota.name),
                used,
                limit,
                remaining: limit.saturating_sub(used),
                ..RateUsage::default()
            };
            Some(LimitView {
                measure,
                quota,
                tenant,
                usage,
            })
        })
    }
}
