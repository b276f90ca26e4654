//! Charges usage once by the vendor's ID for the work, whoever reports it and however often (S162).

use alloc::sync::Arc;
use alloc::vec::Vec;

use super::amounts::{Reported, units_of};
use crate::engine::Pool;
use crate::model::attribute::{Attribute, find_attribute};
use crate::model::ledger::{DeferredUsage, UsageKey, usage_key};
use crate::model::limits::InvalidField;
use crate::model::named_quota::{QuotaUse, UNIT_DEFAULT};
use crate::model::outcome::{Outcome, Refusal};
use crate::model::quota::{Cost, LaunchOptions, check_units};
use crate::parts::gates::Applicant;

/// As many as one entry can add.
const EVICTED_PER_ENTRY_MAX: usize = 1_000;

fn amount_of(costs: &[Cost], unit: &str) -> u64 {
    LaunchOptions::named_cost(costs, unit, unit).unwrap_or(0)
}

fn with_amounts(costs: &[Cost], amount: impl Fn(&Cost) -> u64) -> Vec<Cost> {
    let changed = |cost: &Cost| Cost {
        window: cost.window.clone(),
        amount: amount(cost),
    };
    costs.iter().map(changed).collect()
}

impl Pool {
    /// Keeps the estimate and reservation of an active attempt under an ID. `None` if it has no such charge.
    pub(crate) fn defer_usage(&mut self, job: &Applicant, id: &str) -> Option<()> {
        let (key, quota) = (usage_key(id), &job.quota.as_ref()?.quota.name);
        let costs = units_of(job).into_iter().map(|(unit, amount)| Cost {
            window: unit.into(),
            amount: amount.unsigned_abs(),
        });
        let mut usage = DeferredUsage {
            quota: (**quota).into(),
            tenant: job.queue.tenant.clone(),
            at: self.jobs.get(job.number())?.current()?.confirmed_at?,
            costs: costs.collect(),
            estimate: Some(self.ledger.take_charge(job.number())?),
        };
        if let Some(known) = self.ledger.usage(key) {
            // This ID was already charged, by a caller that fetched the result or by an earlier
            // attempt.
            let mut costs = with_amounts(&known.costs, |_| 0);
            costs.retain(|cost| *cost.window != *UNIT_DEFAULT);
            self.settle_usage(job.clone(), &mut usage, &costs, None);
        } else {
            self.ledger.store_usage(key, usage);
        }
        Some(())
    }

    /// Applies a charge that gives the total usage under an ID.
    pub(crate) fn charge_usage(
        &mut self,
        request: &QuotaUse,
        id: &str,
        attributes: &[Attribute],
    ) -> Result<Outcome, Refusal> {
        let (key, sender) = (usage_key(id), find_attribute!(attributes, Key));
        if !request.is_charge {
            return Err(Refusal::Invalid(InvalidField::new(
                "usage_id",
                id,
                "no value for a take",
            )));
        }
        request
            .check()
            .and_then(|()| check_units("cost", &request.costs))
            .map_err(Refusal::Invalid)?;
        self.authorize_use(request, request.tenant.as_deref(), sender)?;
        self.definitions.quota_named(&request.quota)?;
        if self.ledger.usage(key).is_none() && attributes.contains(&Attribute::IfKnown) {
            return Ok(Outcome::Done);
        }
        let mut usage = self.usage_under(key, request);
        let mut payer = QuotaUse {
            tenant: usage.tenant.clone(),
            costs: Vec::new(),
            ..request.clone()
        };
        // If the work's quota was deleted, the quota that this request names pays.
        if self.definitions.pool_of_quota(&usage.quota).is_some() {
            payer.quota = (*usage.quota).into();
        }
        // The usual error would name another owner's quota or tenant.
        self.authorize_use(&payer, payer.tenant.as_deref(), sender)
            .map_err(|_| {
                let allowed = "the ID of work in a quota and tenant that the key may use";
                Refusal::Invalid(InvalidField::new("usage_id", id, allowed))
            })?;
        let job = self.applicant_of_use(&payer)?;
        self.check_window_room(&job)?;
        let is_recorded = |cost: &&Cost| job.records(&cost.window);
        let totals = Vec::from_iter(request.costs.iter().filter(is_recorded).cloned());
        self.settle_usage(job, &mut usage, &totals, sender);
        self.ledger.store_usage(key, usage);
        Ok(Outcome::Done)
    }

    fn usage_under(&self, key: UsageKey, request: &QuotaUse) -> DeferredUsage {
        self.ledger
            .usage(key)
            .cloned()
            .unwrap_or_else(|| DeferredUsage {
                quota: (*request.quota).into(),
                tenant: request.tenant.clone(),
                at: self.now(),
                costs: Vec::new(),
                estimate: None,
            })
    }

    /// Replaces an estimate with these totals, or else adds what they have grown by.
    fn settle_usage(
        &mut self,
        mut job: Applicant,
        usage: &mut DeferredUsage,
        totals: &[Cost],
        sender: Option<&Arc<str>>,
    ) -> Option<()> {
        let known = |cost: &Cost| amount_of(&usage.costs, &cost.window);
        let (charge, at, charged, actual) = if let Some(mut charge) = usage.estimate.take() {
            self.release_adjustments(&mut charge, usage.tenant.as_ref(), |_| true);
            (
                charge,
                usage.at,
                with_amounts(totals, known),
                totals.to_vec(),
            )
        } else {
            let growth = with_amounts(totals, |cost| cost.amount.saturating_sub(known(cost)));
            growth.iter().find(|cost| cost.amount > 0)?;
            (
                self.empty_charge(&job)?,
                self.now(),
                with_amounts(totals, |_| 0),
                growth,
            )
        };
        let settled = with_amounts(&actual, |cost| {
            known(cost) + cost.amount - amount_of(&charged, &cost.window)
        });
        usage
            .costs
            .retain(|old| settled.iter().all(|new| new.window != old.window));
        usage.costs.extend(settled);

        job.options = Some(Arc::new(LaunchOptions {
            costs: charged,
            ..job.options().clone()
        }));
        let confined = self.confine_report(&job, &actual, sender);
        let reported = Reported {
            costs: &actual,
            confined: &confined,
            is_confined: self.is_confined_id(sender),
        };
        let settlement = self.settlement_of(&job, charge, reported);
        self.post_settlement(&job, &settlement, at);
        // A shorter rate stands for the vendor's limiter, which does not count this work now.
        for window in self.gates().windows_of(&job, "") {
            let cost = window
                .unit
                .as_ref()
                .and_then(|unit| LaunchOptions::named_cost(&confined, &window.name, unit));
            let overrun = cost.unwrap_or(0).saturating_sub(window.cost);
            if overrun > 0 && window.is_long() && !window.is_budget {
                self.charge_overrun(&job, &window, overrun);
            }
        }
        Some(())
    }

    /// Forgets old IDs. The estimate of one that was never settled stays charged.
    pub(super) fn evict_usage(&mut self) -> Option<()> {
        let budget_bytes = self.jobs.budget_bytes(self.features())?;
        for _ in 0..EVICTED_PER_ENTRY_MAX {
            let usage = self.ledger.evict_usage(budget_bytes, self.now())?;
            if let Some(mut charge) = usage.estimate {
                self.release_adjustments(&mut charge, usage.tenant.as_ref(), |_| true);
            }
        }
        Some(())
    }
}
