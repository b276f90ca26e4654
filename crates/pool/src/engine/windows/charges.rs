//! Each change to a window, together with its effect on the pace and the usage history.

use crate::engine::Pool;
use crate::model::job::{Attempt, JobNumber, ScopeNumber, Ticket};
use crate::model::rate::{Rate, RateOverride};
use crate::model::retention::SWEPT_PER_ENTRY_MAX;
use crate::model::time::Instant;
use crate::model::window::meter::{Charge, Meter};
use crate::parts::gates::Applicant;

impl Pool {
    pub(crate) fn charge(&mut self, scope: ScopeNumber, charge: &Charge) -> Ticket {
        self.spend_pace(scope, charge);
        let ticket = self
            .windows
            .charge(scope, charge, &mut self.header, &self.definitions);
        self.touch_rates(scope);
        ticket
    }

    /// The count of the open window with this ID, or 0.
    pub(crate) fn used_of(&self, id: &str) -> u64 {
        self.gates()
            .read_named(id, self.now())
            .map_or(0, |window| window.used(self.now()))
    }

    pub(crate) fn refund(
        &mut self,
        name: &str,
        (job, attempt): (&Applicant, &Attempt),
        units: u64,
    ) {
        let follows_edits = self.refund_follows_edits(job);
        let (header, definitions) = (&self.header, &self.definitions);
        if let Some(scope) =
            self.windows
                .refund(name, attempt, units, follows_edits, header, definitions)
        {
            self.refund_pace(scope, name, units);
            self.touch_rates(scope);
        }
    }

    /// Whether a refund reaches a window whose ID an edit has changed. It does not if a cost names
    /// a window ID, because the amount charged under the old ID is then unknown (S149).
    fn refund_follows_edits(&self, job: &Applicant) -> bool {
        self.features().has_ledger() && job.quota.is_some() && !job.options().names_window()
    }

    /// Returns units to the short rates of those `ancestors` that the job's quota has left since its start.
    /// `surplus` gives the amount for a unit.
    pub(crate) fn refund_former_ancestors(
        &mut self,
        (job, attempt): (&Applicant, &Attempt),
        ancestors: &[ScopeNumber],
        surplus: &dyn Fn(&str) -> u64,
    ) {
        if !self.refund_follows_edits(job) {
            return;
        }
        for pool in ancestors.iter().filter(|pool| job.level(**pool).is_none()) {
            let Some(stored) = self.definitions.quota_at(*pool).cloned() else {
                continue;
            };
            for tenant in [None]
                .into_iter()
                .chain(job.queue.tenant.as_deref().map(Some))
            {
                let rates = self.definitions.rates_of(&stored.quota, tenant).iter();
                for rate in rates.filter(|rate| rate.period().is_none()) {
                    let window = stored.quota.window_id(rate, tenant);
                    self.refund(&window, (job, attempt), surplus(&rate.unit));
                }
            }
        }
    }

    pub(crate) fn end_window_at(&mut self, scope: ScopeNumber, ends_at: Instant) {
        if self.windows.end_window_at(scope, ends_at, self.now()) {
            self.touch_rates(scope);
        }
    }

    pub(crate) fn convert_window(
        &mut self,
        scope: ScopeNumber,
        old: (Meter, RateOverride),
        settings: Rate,
        job: Option<JobNumber>,
    ) {
        if self.windows.convert_window(
            scope,
            old,
            settings,
            job,
            &mut self.header,
            &self.definitions,
        ) {
            self.touch_rates(scope);
        }
    }

    /// Removes a bounded number of expired windows and leftover history rows.
    pub(crate) fn sweep_windows(&mut self) {
        for _ in 0..SWEPT_PER_ENTRY_MAX {
            let Some(scope) = self.windows.close_expired(self.now()) else {
                break;
            };

            self.scheduler().drop_unused_scope(scope);
        }
        self.windows.sweep_closed();
    }
}
