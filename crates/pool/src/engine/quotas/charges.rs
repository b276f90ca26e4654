//! Charges a start to the rates of its quota and ancestors, and refunds it (S81, S149).

use super::JobQuotas;
use crate::engine::ledger::units_of;
use crate::model::job::{Attempt, JobNumber, ScopeNumber, Tickets};
use crate::parts::definitions::RateRef;
use crate::parts::gates::{Applicant, Need};

impl JobQuotas<'_> {
    /// Charges the ledger, then the tenant's rates, then the shared ones.
    pub(crate) fn charge_start(&mut self, job: &Applicant) -> Tickets {
        if job.borrowed.is_some() {
            self.withdraw_loan_requests(job.number());
        }
        let mut tickets = Tickets::None;
        if job.quota.is_none() {
            return tickets;
        }
        let (number, units) = (Some(job.number()), units_of(job));
        self.bookkeeper().post_start(job, &units);
        for level in job.levels() {
            let costs = job.tenant_costs_in(level).map(Need::into_charge);
            tickets.append(self.scopes().charge_tenant(costs, number));
        }
        for need in job.quota_needs() {
            if let Some(ticket) = self.scopes().charge_rate(&need, need.cost, number) {
                tickets.push(ticket);
            }
        }
        self.charge_slowdowns(job);
        self.scheduler().quota_charged(job);
        if job.is_take() {
            self.recorder().record_quota_use(job, &units);
        }
        tickets
    }

    /// Frees the loans and the reservation of an attempt that has ended.
    pub(crate) fn release(&mut self, number: JobNumber, attempt: &Attempt) {
        self.end_loans(number);
        self.bookkeeper().release_reservation(number);
        // The charge of an unconfirmed attempt is still needed for its refund.
        if attempt.is_confirmed() {
            self.ledger.take_charge(number);
        }
    }

    /// Returns all that an unconfirmed start was charged.
    pub(crate) fn refund_start(&mut self, job: &Applicant, attempt: &Attempt) {
        let ancestors = self.bookkeeper().refund_start(job.number());
        let has_refunded_budgets = self.ledger.is_kept(self.header.features());
        for need in job.tenant_costs().chain(job.quota_needs()) {
            if !(need.is_budget() && has_refunded_budgets) {
                self.refund_rate(job, attempt, &need, need.cost);
            }
        }
        let cost_of = |unit: &str| job.cost_of_rate(unit, unit);
        self.refund_former_ancestors(job, attempt, &ancestors, &cost_of);
    }

    pub(super) fn refund_rate(
        &mut self,
        job: &Applicant,
        attempt: &Attempt,
        rate: &RateRef<'_>,
        units: u64,
    ) {
        let follows_edits = self.refund_follows_edits(job);
        self.scopes()
            .refund_rate(rate, attempt, units, follows_edits);
    }

    /// Whether a refund reaches a window whose ID an edit has changed. It does not if a cost names
    /// a window ID, because the amount charged under the old ID is then unknown (S149).
    fn refund_follows_edits(&self, job: &Applicant) -> bool {
        self.header.features().has_ledger() && job.quota.is_some() && !job.options().names_window()
    }

    /// Returns units to the rates of those `ancestors` that the job's quota has left since its start.
    /// `surplus` gives the amount for a unit. The ledger has already refunded their budgets.
    pub(super) fn refund_former_ancestors(
        &mut self,
        job: &Applicant,
        attempt: &Attempt,
        ancestors: &[ScopeNumber],
        surplus: &dyn Fn(&str) -> u64,
    ) {
        if !self.refund_follows_edits(job) {
            return;
        }
        for pool in ancestors.iter().filter(|pool| job.level(**pool).is_none()) {
            let rates = self
                .definitions
                .rates_used_by(*pool, job.queue.tenant.as_ref());
            for rate in rates.filter(|rate| !rate.is_budget()) {
                self.refund_rate(job, attempt, &rate, surplus(&rate.rate.unit));
            }
        }
    }
}
