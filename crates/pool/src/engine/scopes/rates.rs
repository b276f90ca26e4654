//! Charges and refunds the rates of a quota, wherever their counts are kept (S81, S120, S150).
//!
//! Nothing here changes the ledger. For a budget, the `Bookkeeper` does that first.

use core::iter::once;

use super::Scopes;
use crate::model::job::{Attempt, JobNumber, ScopeNumber, Ticket, Tickets};
use crate::model::time::Instant;
use crate::model::window::meter::Charge;
use crate::parts::definitions::RateRef;
use crate::parts::windows::TicketMatch;

impl Scopes<'_> {
    /// `job` is the job that starts, if any. A cost of 0 gets no ticket.
    pub(crate) fn charge_rate(
        &mut self,
        rate: &RateRef<'_>,
        cost: u64,
        job: Option<JobNumber>,
    ) -> Option<Ticket> {
        let Some(scope) = rate.shared_scope() else {
            let tickets = self.charge_tenant(once((rate.clone(), cost)), job);
            return tickets.as_slice().first().copied();
        };
        let charge = Charge {
            job,
            settings: rate.rate.settings(),
            cost,
        };
        (cost > 0).then(|| self.charge(scope, &charge))
    }

    /// [`Scopes::charge_rate`] for several rates of one tenant in one quota, which writes its row once.
    pub(crate) fn charge_tenant<'r>(
        &mut self,
        costs: impl Iterator<Item = (RateRef<'r>, u64)>,
        job: Option<JobNumber>,
    ) -> Tickets {
        let mut costs = costs.filter(|(_, cost)| *cost > 0).peekable();
        let first = costs.peek().map(|(rate, _)| rate.clone());
        let Some((first, tenant)) = first.as_ref().and_then(|rate| Some((rate, rate.tenant()?)))
        else {
            return Tickets::None;
        };
        let quota = &*first.quota.name;
        if self.is_packed(first) {
            let costs = costs.map(|(rate, cost)| (rate.rate, cost));
            let (header, definitions) = (&mut *self.header, self.definitions);
            let tickets = self
                .windows
                .charge_tenant(quota, tenant, costs, header, definitions);
            return tickets.unwrap_or_default();
        }
        let mut tickets = Tickets::None;
        for (rate, cost) in costs {
            let charge = Charge {
                job,
                settings: rate.rate.settings(),
                cost,
            };
            let mut ticket = self.charge_named(&rate.id(), &charge);
            // The window may be in a row or another scope by the time of a refund.
            if self.header.features().compacts_tenants() {
                ticket.scope = rate.rate.tenant_gate();
            }
            tickets.push(ticket);
        }
        self.windows.mark_for_packing(quota, tenant);
        tickets
    }

    /// Returns units to the window that the attempt was charged to, if the rate still has it. With
    /// `follows_edits`, an edit may have changed that window's ID since.
    pub(crate) fn refund_rate(
        &mut self,
        rate: &RateRef<'_>,
        attempt: &Attempt,
        units: u64,
        follows_edits: bool,
    ) {
        let matching = if follows_edits {
            TicketMatch::AnyScope
        } else if rate.is_tenants() && self.header.features().compacts_tenants() {
            TicketMatch::SameTenantRate(rate.rate.tenant_gate())
        } else {
            TicketMatch::SameScope
        };
        let now = self.now();
        let Some(scope) = self
            .windows
            .refund(&rate.id(), attempt, units, matching, now)
        else {
            return;
        };
        if self.windows.pace(scope, now).is_some() {
            self.windows
                .change_pace(scope, rate.rate.settings(), now, |pace, rate| {
                    pace.refund(rate, units);
                });
        }
        self.gauges().touch_rates(scope);
    }

    /// Raises the window of a budget to follow the ledger.
    pub(crate) fn raise_budget(&mut self, budget: &RateRef<'_>, units: u64) {
        if units == 0 {
            return;
        }
        // Only a scope can have waiting heads.
        let has_scope = !self.is_packed(budget);
        self.charge_rate(budget, units, None);
        if has_scope {
            self.gauges().touch_rates(budget.pool);
            self.windows.record_overrun(&budget.id());
        }
    }

    /// Lowers the window of a budget to follow the ledger.
    pub(crate) fn lower_budget(&mut self, budget: &RateRef<'_>, units: u64) {
        self.windows.refund_budget(&budget.id(), units, self.now());
        self.gauges().touch_rates(budget.pool);
    }

    /// Sets what credits add to a scope's capacity and until when, which waiters see as an override.
    pub(crate) fn set_credit(&mut self, scope: ScopeNumber, credit: Option<(u64, Instant)>) {
        if self.windows.credit_at(scope) != credit {
            let before = self.windows.rate_override_at(scope);
            self.windows.set_credit(scope, credit);
            self.gauges().touch_window(scope);
            self.scheduler().override_changed(scope, before);
            self.scheduler().drop_unused_scope(scope);
        }
    }

    /// Counts a charge against the rate's pace, if it has one (S135).
    pub(super) fn spend_pace(&mut self, scope: ScopeNumber, charge: &Charge) {
        let now = self.now();
        if self.windows.pace(scope, now).is_some() {
            let is_awaited = self.waiters.managed().is_awaited(scope);
            self.windows
                .change_pace(scope, charge.settings, now, |pace, rate| {
                    pace.spend(rate, charge.cost, is_awaited, now);
                });
        }
    }
}
