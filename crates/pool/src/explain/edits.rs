//! Predicts what an edit or a reset of a quota would do.

use alloc::collections::BTreeMap;
use alloc::sync::Arc;
use alloc::vec::Vec;

use crate::engine::quotas::edit::QuotaEdit;
use crate::explain::backlog::SCANNED_MAX;
use crate::explain::limits::{LimitReader, Measure};
use crate::explain::stall::Stalls;
use crate::explain::workload::POOLS_MAX;
use crate::model::calendar::{Period, split_calendar_name};
use crate::model::id::QuotaWindow;
use crate::model::ledger::RateChange;
use crate::model::named_quota::{Quota, QuotaRate, TenantLimits};
use crate::model::outcome::Refusal;
use crate::model::queue::QueueKey;
use crate::model::scope::Gate;
use crate::model::time::Instant;
use crate::parts::gates::Gates;
use crate::parts::ledger::Budget;
use crate::parts::waiters::Waiters;
use crate::query::QueryView;

/// Bounds the search of every descendant for the queues of every named tenant.
const QUEUE_LOOKUPS_MAX: usize = 100_000;

/// Previews an edit or a reset of a quota.
#[derive(Clone, Copy)]
pub(super) struct EditPreview<'a> {
    gates: Gates<'a>,
    waiters: &'a Waiters,
    query: QueryView<'a>,
}

impl<'a> EditPreview<'a> {
    pub(super) fn new(query: QueryView<'a>) -> Self {
        Self {
            gates: query.gates,
            waiters: query.waiters,
            query,
        }
    }

    fn limit_reader(self) -> LimitReader<'a> {
        LimitReader::new(self.query)
    }

    fn stalls(self) -> Stalls<'a> {
        Stalls::new(self.query)
    }

    /// See `ClusterState::check_quota`.
    pub(super) fn check_quota(self, quota: &Quota) -> Result<(), Refusal> {
        let edit = QuotaEdit::new(self.gates, quota.clone());
        edit.check_state(self.gates).map(drop)
    }

    /// See `ClusterState::budget_use_under`.
    pub(super) fn budget_use(
        self,
        (quota, tenant): (&str, Option<&Arc<str>>),
        after: Option<&[QuotaRate]>,
        rate: &QuotaRate,
        at: Instant,
    ) -> Option<(u64, u64)> {
        let (definition, name) = (self.query.quota(quota)?.definition, tenant.map(|it| &**it));
        let mut limits = self.limit_reader().rate_limits(definition, name, at);
        let old = limits.find(|limit| match limit.measure {
            Measure::Rate(old) => old.unit == rate.unit && old.length == rate.length,
            _ => false,
        });
        if let Some(old) = old.filter(|_| rate.period().is_some()) {
            return Some((old.usage.used, old.usage.credit));
        }
        let budget = self.budget(quota, tenant, rate, at)?;
        let before = self.gates.definitions.rates_of(definition, name);
        let change = RateChange {
            before,
            after: after.unwrap_or(before),
            features: self.gates.header.features(),
        };
        let with_resets = Budget {
            period: change.predecessor(budget.unit, budget.period),
            ..budget
        };
        let ledger = self.gates.ledger;
        Some((ledger.count(with_resets), ledger.credit(budget)))
    }

    /// See `ClusterState::budget_gain`.
    pub(super) fn budget_gain(
        self,
        child: &str,
        ancestor: &str,
        rate: &QuotaRate,
        at: Instant,
    ) -> Option<u64> {
        let (spent, _) = self.budget_use((child, None), None, rate, at)?;
        let budget = self.budget(child, None, rate, at)?;
        Some(spent.saturating_sub(self.gates.ledger.count_for(budget, ancestor)))
    }

    /// A budget in its current period, even if the quota lacks it.
    fn budget<'b>(
        self,
        quota: &'b str,
        tenant: Option<&'b Arc<str>>,
        rate: &'b QuotaRate,
        at: Instant,
    ) -> Option<Budget<'b>>
    where
        'a: 'b,
    {
        let definitions = self.gates.definitions;
        let pool = definitions.pool_of_quota(quota)?;
        let stored = &self.query.quota(quota)?.definition.rates;
        let period = match rate.period()? {
            (name, Period::Month) => {
                let (zone, starts_on) = split_calendar_name(name);
                let billing_day = tenant.and_then(|tenant| definitions.billing_day(pool, tenant));
                definitions.month_at((zone, billing_day.unwrap_or(starts_on)), at)
            }
            _ if stored.iter().any(|old| old.length == rate.length) => {
                definitions.period_of(pool, tenant, rate, at)?
            }
            // The cluster may not know this zone's weeks yet, and today is part of the current one.
            (zone, _) => definitions.day_at(zone, at),
        };
        self.gates.budget_since(quota, tenant, rate, period.start)
    }

    /// See `ClusterState::oversized_under`.
    pub(super) fn oversized_under(
        self,
        quota: &'a Quota,
        moved: &BTreeMap<Arc<str>, &'a TenantLimits>,
    ) -> Vec<(&'a str, &'a QuotaRate, u64)> {
        let pools = self
            .gates
            .definitions
            .pool_of_quota(&quota.name)
            .into_iter();
        let queues = pools
            .flat_map(|pool| self.gates.definitions.subtree(pool))
            .flat_map(|pool| {
                let largest = self.waiters.largest_backlogs(pool, None).take(SCANNED_MAX);
                let others = largest.filter(|(tenant, _)| !moved.contains_key(*tenant));
                let tenants = [None]
                    .into_iter()
                    .chain(others.map(|(tenant, _)| Some(tenant)));
                tenants
                    .flat_map(move |tenant| self.waiters.queues_of(pool, tenant).take(SCANNED_MAX))
            });
        let mut jobs = self.oversized_for(quota, moved);
        jobs.extend(self.oversized_in(queues, quota, moved));
        jobs
    }

    /// See `ClusterState::oversized_for`.
    pub(super) fn oversized_for(
        self,
        quota: &'a Quota,
        moved: &BTreeMap<Arc<str>, &'a TenantLimits>,
    ) -> Vec<(&'a str, &'a QuotaRate, u64)> {
        let pools = self
            .gates
            .definitions
            .pool_of_quota(&quota.name)
            .into_iter();
        let queues = pools
            .flat_map(|pool| self.gates.definitions.subtree(pool))
            .filter(|pool| self.waiters.waiting_in(*pool) > 0)
            .flat_map(|pool| {
                moved
                    .keys()
                    .flat_map(move |tenant| self.waiters.queues_of(pool, Some(tenant)))
            });
        self.oversized_in(queues.take(QUEUE_LOOKUPS_MAX), quota, moved)
    }

    fn oversized_in(
        self,
        queues: impl Iterator<Item = QueueKey>,
        quota: &'a Quota,
        moved: &BTreeMap<Arc<str>, &'a TenantLimits>,
    ) -> Vec<(&'a str, &'a QuotaRate, u64)> {
        let firsts = queues.filter_map(|queue| self.waiters.jobs_in(&queue)?.first());
        let oversized = firsts.take(POOLS_MAX * SCANNED_MAX).filter_map(|order| {
            let job = self.gates.applicant(self.gates.jobs.job_at(order))?;
            let owners = [None]
                .into_iter()
                .chain(job.queue.tenant.as_deref().map(Some));
            let mut rates = owners.flat_map(|tenant| {
                let rates = match tenant.and_then(|tenant| moved.get(tenant)) {
                    Some(limits) => &limits.rates,
                    None => self.gates.definitions.rates_of(quota, tenant),
                };
                rates.iter().map(move |rate| (rate, tenant))
            });
            rates.find_map(|(rate, tenant)| {
                let id = quota.window_id(rate, tenant);
                let (cost, capacity) = (
                    job.charge_to(&id, rate),
                    self.query
                        .rate_under_override(&id, rate.settings())
                        .capacity(),
                );
                let reserve = tenant.map_or(quota.reserve(capacity, job.priority()), |_| 0);
                (capacity > 0 && cost + reserve > capacity).then_some((
                    &*self.gates.jobs.get(job.number())?.id,
                    rate,
                    cost,
                ))
            })
        });
        oversized.collect()
    }

    /// See `ClusterState::starts_after_reset`.
    pub(super) fn starts_after_reset(self, id: &str, resets_all: bool, at: Instant) -> Option<u64> {
        let (owner, _) = self.gates.quota_of_window(self.gates.windows.number(id)?)?;
        let whole = self
            .gates
            .definitions
            .quota_of_pool(id)
            .map(|quota| QuotaWindow::prefix(&quota.name));
        let is_reset = |window: &str| {
            resets_all
                || window == id
                || whole
                    .as_ref()
                    .is_some_and(|prefix| window.starts_with(prefix))
        };
        let heads = self
            .gates
            .definitions
            .subtree(owner)
            .filter_map(|pool| self.query.waiters_view().first_head(pool));
        let (mut taken, mut total) = (BTreeMap::new(), 0);
        for (head, _) in heads
            .filter(|(_, gate)| matches!(gate, Gate::Rate(_)))
            .take(POOLS_MAX)
        {
            let head = self.gates.applicant(head)?;
            // A reset ends no backoff.
            if head
                .pools()
                .any(|pool| self.stalls().suspension(pool, at).is_some())
                || self.gates.tenant_backoff(&head, at).is_some()
            {
                continue;
            }
            // For each limit: its key, the units that it has left, and the cost of a start.
            let mut supplies = Vec::new();
            let tenants = self.waiters.tenants_in(head.pool).max(1);
            let of_tenant = head.tenant_costs().count();
            for (position, rate) in self
                .query
                .rates_of_job(&head, self.query.scope_name(head.pool)?, at)
                .into_iter()
                .enumerate()
            {
                let is_full =
                    rate.unit.is_some() && rate.backoff_until.is_none() && is_reset(&rate.window);
                let mut left = if is_full {
                    rate.capacity
                } else {
                    rate.available()
                };
                if position < of_tenant {
                    left = (left - left % rate.cost.max(1)).saturating_mul(tenants);
                }
                supplies.push((
                    (rate.window, false),
                    left.saturating_sub(rate.reserve),
                    rate.cost,
                ));
            }
            let limits = self
                .limit_reader()
                .limits(&head.quota.as_ref()?.quota.name, None, at)
                .into_iter();
            let slots =
                limits.filter(|limit| limit.measure == Measure::Max && !head.interned.is_take);
            supplies.extend(slots.map(|max| ((max.usage.window, true), max.usage.remaining, 1)));
            let allowed = supplies.iter().filter_map(|(key, left, cost)| {
                left.saturating_sub(*taken.get(key).unwrap_or(&0))
                    .checked_div(*cost)
            });
            let starts = allowed.fold(self.waiters.waiting_in(head.pool) as u64, u64::min);
            for (key, _, cost) in supplies {
                *taken.entry(key).or_default() += starts * cost;
            }
            total += starts;
        }
        Some(total)
    }
}
