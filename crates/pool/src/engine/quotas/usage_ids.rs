//! Charges usage once by the vendor's ID for the work, whoever reports it and however often (S162).

use alloc::sync::Arc;
use alloc::vec::Vec;

use super::JobQuotas;
use crate::engine::ledger::{Reported, units_of};
use crate::model::job::Attempt;
use crate::model::ledger::{DeferredUsage, UsageKey, charged_usage_key, usage_key};
use crate::model::named_quota::UNIT_DEFAULT;
use crate::model::quota::{Cost, JobOptions};
use crate::parts::gates::Applicant;

/// What reports usage under an ID.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Reporter {
    Completion,
    Charge,
    ChargeIfKnown,
}

fn amount_of(costs: &[Cost], unit: &str) -> u64 {
    JobOptions::named_cost(costs, unit, unit).unwrap_or(0)
}

fn with_amounts(costs: &[Cost], amount: impl Fn(&Cost) -> u64) -> Vec<Cost> {
    let changed = |cost: &Cost| Cost {
        window: cost.window.clone(),
        amount: amount(cost),
    };
    costs.iter().map(changed).collect()
}

impl JobQuotas<'_> {
    /// Keeps the estimate and reservation of an active attempt under an ID. Returns false if the ledger
    /// has no charge for it.
    pub(super) fn defer_usage(
        &mut self,
        job: &Applicant,
        attempt: &Attempt,
        id: &str,
        sender: Option<&Arc<str>>,
    ) -> bool {
        let Some((stored, at)) = job.quota.as_ref().zip(attempt.confirmed_at) else {
            return false;
        };
        let Some(estimate) = self.ledger.take_charge(job.number()) else {
            return false;
        };
        let costs = units_of(job).into_iter().map(|(unit, amount)| Cost {
            window: unit.into(),
            amount: amount.unsigned_abs(),
        });
        let mut usage = DeferredUsage {
            quota: (*stored.quota.name).into(),
            tenant: job.queue.tenant.clone(),
            at,
            costs: costs.collect(),
            estimate: Some(estimate),
        };
        let tenant = usage.tenant.as_deref();
        let key = self.key_of_usage(id, (&usage.quota, tenant), sender, Reporter::Completion);
        if let Some(known) = self.ledger.usage(key) {
            // This ID was already charged, by a caller that fetched the result or by an earlier
            // attempt.
            let mut costs = with_amounts(&known.costs, |_| 0);
            costs.retain(|cost| *cost.window != *UNIT_DEFAULT);
            self.settle_usage(job.clone(), &mut usage, &costs, false);
        } else {
            self.ledger.store_usage(key, usage);
        }
        true
    }

    /// Where the work with this ID is recorded, or else would be, for a report that names this quota and tenant.
    ///
    /// Keys share an ID if they may use its quota and tenant, so that work is charged once whoever reads its
    /// result. The work of other keys is separate, or it would never be billed.
    pub(crate) fn key_of_usage(
        &self,
        id: &str,
        (quota, tenant): (&str, Option<&str>),
        sender: Option<&Arc<str>>,
        reporter: Reporter,
    ) -> UsageKey {
        let features = self.header.features();
        if !features.scopes_ledger_ids() {
            return usage_key(id);
        }
        let key = sender.and_then(|id| self.access.key(id));
        let may_use = |usage: &DeferredUsage| {
            // The quota that a request names stands in for a deleted one.
            let is_deleted = self.definitions.pool_of_quota(&usage.quota).is_none();
            let payer = if is_deleted { quota } else { &usage.quota };
            key.is_none_or(|it| {
                self.access
                    .may_charge(&it.key, payer, usage.tenant.as_deref())
            })
        };
        let separates = features.keeps_usage_with_its_tenant();
        // Applications choose the IDs of their charges, and two of them may choose the same (S223).
        let is_same_work = |usage: &DeferredUsage, is_charged: bool| match reporter {
            Reporter::Completion => usage.admits_tenant(tenant) || usage.tenant.is_none(),
            Reporter::Charge if is_charged => usage.admits_tenant(tenant) && *usage.quota == *quota,
            Reporter::Charge | Reporter::ChargeIfKnown => true,
        };
        let mut records = self.ledger.records_of_usage(id, quota, tenant);
        let known = records.find(|(_, usage, is_charged)| {
            (&*usage.quota, usage.tenant.as_deref()) == (quota, tenant)
                || (may_use(usage) && (!separates || is_same_work(usage, *is_charged)))
        });
        match known {
            Some((key, ..)) => key,
            None if separates && reporter != Reporter::Completion => {
                charged_usage_key(usage_key(id), quota, tenant)
            }
            None => self.ledger.free_usage_key(id, quota, tenant),
        }
    }

    /// Replaces an estimate with these totals, or else adds what they have grown by.
    pub(crate) fn settle_usage(
        &mut self,
        mut job: Applicant,
        usage: &mut DeferredUsage,
        totals: &[Cost],
        is_confined: bool,
    ) {
        let known = |cost: &Cost| amount_of(&usage.costs, &cost.window);
        let (charge, at, charged, actual);
        if let Some(mut estimate) = usage.estimate.take() {
            let tenant = usage.tenant.as_ref();
            self.bookkeeper()
                .release_adjustments(&mut estimate, tenant, |_| true);
            (charge, at) = (estimate, usage.at);
            (charged, actual) = (with_amounts(totals, known), totals.to_vec());
        } else {
            let growth = with_amounts(totals, |cost| cost.amount.saturating_sub(known(cost)));
            if growth.iter().all(|cost| cost.amount == 0) {
                return;
            }
            let Some(empty) = self.bookkeeper().empty_charge(&job) else {
                return;
            };
            (charge, at) = (empty, self.now());
            (charged, actual) = (with_amounts(totals, |_| 0), growth);
        }
        let settled = with_amounts(&actual, |cost| {
            known(cost) + cost.amount - amount_of(&charged, &cost.window)
        });
        usage
            .costs
            .retain(|old| settled.iter().all(|new| new.window != old.window));
        usage.costs.extend(settled);

        job.options = Some(Arc::new(JobOptions {
            costs: charged,
            ..job.options().clone()
        }));
        job.skips_short_rates = self.header.features().confines_usage_by_long_rates();
        let confined = self.costs_to_settle(&job, &actual, is_confined);
        let reported = Reported {
            costs: &actual,
            confined: &confined,
            is_confined,
        };
        let settlement = self.bookkeeper().settlement_of(&job, charge, reported);
        self.bookkeeper().post_settlement(&job, &settlement);
        self.recorder().record_settlement(&job, &settlement, at);
        self.charge_long_rates(&job, &confined);
    }

    /// Charges the overrun to the rates of a day or more that do not follow the ledger. A shorter rate
    /// stands for the vendor's limiter, which does not count this work now.
    fn charge_long_rates(&mut self, job: &Applicant, actual: &[Cost]) {
        for window in self.gates().windows_of(job, "") {
            let named = |unit| JobOptions::named_cost(actual, &window.name, unit);
            let cost = window.unit().and_then(named).unwrap_or(0);
            if cost > window.cost && window.is_long() && !window.is_budget() {
                self.scopes()
                    .charge_overrun(job, &window, cost - window.cost);
            }
        }
    }
}
