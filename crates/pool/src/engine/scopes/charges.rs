//! Charges, refunds, converts and resets the window of a pool or bucket.

use super::Scopes;
use crate::model::job::{Attempt, JobNumber, ScopeNumber, Ticket};
use crate::model::rate::Rate;
use crate::model::time::Instant;
use crate::model::window::carry_over::Detached;
use crate::model::window::meter::Charge;
use crate::parts::gates::{Applicant, JobWindow};
use crate::parts::windows::TicketMatch;

impl Scopes<'_> {
    /// Returns the ticket that a refund must present.
    pub(crate) fn charge(&mut self, scope: ScopeNumber, charge: &Charge) -> Ticket {
        self.spend_pace(scope, charge);
        let ticket = self
            .windows
            .charge(scope, charge, self.header, self.definitions);
        self.gauges().touch_rates(scope);
        ticket
    }

    /// Like [`Scopes::charge`], and creates the scope if needed.
    pub(crate) fn charge_named(&mut self, id: &str, charge: &Charge) -> Ticket {
        let scope = self.windows.ensure_scope(id, self.header);
        self.charge(scope, charge)
    }

    /// Returns units to the window with this ID, if it is still the one that the attempt was charged to.
    pub(crate) fn refund(&mut self, id: &str, attempt: &Attempt, units: u64) {
        let refunded = self
            .windows
            .refund(id, attempt, units, TicketMatch::SameScope, self.now());
        if let Some(scope) = refunded {
            self.gauges().touch_rates(scope);
        }
    }

    /// Charges what an attempt used beyond its estimate, even if that exceeds the rate (S65).
    pub(crate) fn charge_overrun(&mut self, job: &Applicant, window: &JobWindow<'_>, cost: u64) {
        self.claim_take_windows(job);
        let (job, settings) = (Some(job.number()), window.rate);
        if let Some(rate) = &window.of_quota {
            self.charge_rate(rate, cost, job);
        } else {
            let charge = Charge {
                job,
                settings,
                cost,
            };
            self.charge_named(&window.name, &charge);
        }
        self.windows.record_overrun(&window.name);
    }

    /// Gives a job's settings to those of its buckets' windows that only takes have used, so that a
    /// take cannot set the limit for jobs (S89).
    pub(crate) fn claim_take_windows(&mut self, job: &Applicant) {
        for (name, settings) in job.interned.buckets() {
            if let Some((scope, window)) = self.windows.window_of_takes(name, self.header) {
                let old = (window, self.windows.named_rate_override(name));
                self.windows.detach(scope);
                self.convert_window(scope, old, settings, Some(job.number()));
                self.scheduler().drop_unused_scope(scope);
            }
        }
    }

    /// Gives a bucket's open window these settings, unless they differ only in a count that each job has for itself (S247).
    pub(crate) fn reconfigure_bucket(&mut self, name: &str, settings: Rate) {
        if let Some((scope, window)) = self.windows.named_window(name, self.now())
            && window.settings.without_own_count() != settings.without_own_count()
        {
            let old = (window, self.windows.named_rate_override(name));
            self.windows.detach(scope);
            self.convert_window(scope, old, settings, None);
            self.scheduler().wake_rate_waiters(scope);
            self.scheduler().drop_unused_scope(scope);
        }
    }

    /// Gives a detached window to a scope, with other settings. What was used stays used.
    pub(crate) fn convert_window(
        &mut self,
        scope: ScopeNumber,
        old: Detached,
        settings: Rate,
        job: Option<JobNumber>,
    ) {
        let (header, definitions) = (&mut *self.header, self.definitions);
        if self
            .windows
            .convert_window(scope, old, settings, job, header, definitions)
        {
            self.gauges().touch_rates(scope);
        }
    }

    pub(crate) fn end_window_at(&mut self, scope: ScopeNumber, ends_at: Instant) {
        if self.windows.end_window_at(scope, ends_at, self.now()) {
            self.gauges().touch_rates(scope);
        }
    }

    /// Discards a scope's window, and wakes the jobs that waited for it (S32).
    pub(crate) fn reset(&mut self, scope: ScopeNumber) {
        let (now, row) = (self.now(), self.windows.scope(scope));
        let was_open = row.is_some_and(|row| self.windows.live_window(scope, row, now).is_some());
        self.windows.close_window(scope);
        self.windows.remove_pace(scope);
        self.windows.remove_slowdown(scope);
        self.gauges().touch_window(scope);
        if was_open {
            self.scheduler().wake_rate_waiters(scope);
        }
        self.scheduler().drop_unused_scope(scope);
    }
}
