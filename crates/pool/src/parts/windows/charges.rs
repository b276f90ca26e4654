//! Charges, refunds, converts, closes and expires windows.
//!
//! `definitions` is read only for the end of a day, week or month, when a quota's window needs one.

use crate::collections::violations::Required;
use crate::model::change::Change;
use crate::model::job::{Attempt, JobNumber, ScopeNumber, Ticket};
use crate::model::rate::{Rate, RateOverride};
use crate::model::retention::SWEPT_PER_ENTRY_MAX;
use crate::model::time::Instant;
use crate::model::window::meter::{Charge, Meter};
use crate::parts::definitions::Definitions;
use crate::parts::windows::Windows;
use crate::schema::header::Header;

/// Where else than in its ticket's scope a refund finds the window that an attempt paid into. Only the
/// windows of quotas move.
#[derive(Clone, Copy, Debug)]
pub(crate) enum TicketMatch {
    SameScope,
    /// Also between a tenant's row and its scopes, for the rate with this synthetic number.
    SameTenantRate(ScopeNumber),
    /// Also under another ID, after an edit.
    AnyScope,
}

impl TicketMatch {
    fn finds_moved(self, attempt: &Attempt, window: &Meter) -> bool {
        let mut tickets = attempt.taken.as_slice().iter();
        match self {
            Self::SameScope => false,
            Self::SameTenantRate(gate) => attempt.paid_tenant_window(gate, window.number),
            Self::AnyScope => tickets.any(|ticket| ticket.window == window.number),
        }
    }
}

impl Windows {
    /// Charges the scope's window, opening one if needed.
    pub(crate) fn charge(
        &mut self,
        number: ScopeNumber,
        charge: &Charge,
        header: &mut Header,
        definitions: &Definitions,
    ) -> Ticket {
        let (stamp, features) = (header.stamp, header.features());
        let Some(scope) = self.scope(number) else {
            unreachable!("a scope is created before it is charged");
        };
        let r#override = self.rate_override(number, scope);
        let mut window = match self.live_window(number, scope, stamp.at) {
            Some(window) => window,
            None => {
                let stamp = definitions.stamp_for(&scope.name, r#override, stamp);
                self.close_window(number);
                header.last.window += 1;
                Meter::open(header.last.window, charge, r#override, &stamp)
            }
        };
        window.charge(
            charge,
            r#override,
            (&stamp, features),
            &mut self.tables.history,
        );
        self.set_window(number, Some(window));
        Ticket {
            scope: number,
            window: window.number,
        }
    }

    /// Call this after a charge that exceeded its estimate. A tenant without scopes has no waiting
    /// heads.
    pub(crate) fn record_overrun(&mut self, window: &str) {
        self.changes
            .extend(self.number(window).map(Change::RateClosed));
    }

    /// Returns units to a window, unless the one that the attempt paid into has ended (S31, S65). Returns
    /// the scope of the refunded window, if it has one.
    pub(crate) fn refund(
        &mut self,
        name: &str,
        attempt: &Attempt,
        units: u64,
        matching: TicketMatch,
        now: Instant,
    ) -> Option<ScopeNumber> {
        let Some((scope, mut window)) = self.named_window(name, now) else {
            let has_paid = |gate, window| attempt.paid_tenant_window(gate, window);
            self.refund_tenant(name, (attempt.at, units), now, has_paid);
            return None;
        };
        let ticket = Ticket {
            scope,
            window: window.number,
        };
        // A window that has replaced the attempt's has another number.
        if !attempt.taken.as_slice().contains(&ticket) && !matching.finds_moved(attempt, &window) {
            return None;
        }
        let r#override = self.named_rate_override(name);
        window.refund(
            (attempt.at, units),
            r#override,
            now,
            &mut self.tables.history,
        );
        self.set_window(scope, Some(window));
        Some(scope)
    }

    /// Lowers the count of a budget's window, if it has one.
    pub(crate) fn refund_budget(&mut self, name: &str, units: u64, now: Instant) {
        if let Some((scope, mut window)) = self.named_window(name, now) {
            let history = &mut self.tables.history;
            window.refund((now, units), RateOverride::default(), now, history);
            self.set_window(scope, Some(window));
        } else {
            self.refund_tenant(name, (now, units), now, |_, _| true);
        }
    }

    /// Moves the end of a scope's open window, for a changed calendar. Returns whether it has one.
    pub(crate) fn end_window_at(
        &mut self,
        number: ScopeNumber,
        ends_at: Instant,
        now: Instant,
    ) -> bool {
        let window = self.read(number, now).map(|window| window.meter);
        if let Some(mut window) = window {
            window.end_at(ends_at);
            self.set_window(number, Some(window));
        }
        window.is_some()
    }

    /// Takes the window out of a scope but keeps its history. The caller must pass its copy of the
    /// window to [`Windows::convert_window`].
    pub(crate) fn detach(&mut self, number: ScopeNumber) {
        self.set_window(number, None);
    }

    /// Gives a detached window to this scope, with other settings. What was used stays used (S82, S89).
    /// `job` becomes the newest job that started in it. Returns whether the scope has a window now.
    pub(crate) fn convert_window(
        &mut self,
        number: ScopeNumber,
        (old, override_before): (Meter, RateOverride),
        settings: Rate,
        job: Option<JobNumber>,
        header: &mut Header,
        definitions: &Definitions,
    ) -> bool {
        self.close_window(number);
        let Some(scope) = self.scope(number).required() else {
            return false;
        };
        let r#override = self.rate_override(number, scope);
        let stamp = definitions.stamp_for(&scope.name, r#override, header.stamp);
        // Another style needs a new window, which is charged what the old one had used.
        let continued = old.continued(
            settings,
            (override_before, r#override),
            &stamp,
            &self.tables.history,
        );
        if let Some(mut window) = continued {
            window.newest = job.unwrap_or(window.newest);
            self.set_window(number, Some(window));
            return true;
        }
        let cost = old.used(override_before, stamp.at, &self.tables.history);
        self.discard_history(old.number);
        if cost > 0 {
            let charge = Charge {
                job,
                settings,
                cost,
            };
            self.charge(number, &charge, header, definitions);
        }
        cost > 0
    }

    /// Removes the scope's window, if it has one. Its history rows are left for a later sweep.
    pub(crate) fn close_window(&mut self, number: ScopeNumber) {
        if let Some(window) = self
            .scope(number)
            .and_then(|scope| Some(scope.window.as_ref()?.number))
        {
            self.set_window(number, None);
            self.discard_history(window);
        }
    }

    /// Closes the window that expired first, if any has, and returns its scope.
    pub(crate) fn close_expired(&mut self, now: Instant) -> Option<ScopeNumber> {
        let number = self.expiries.first_due(now)?;
        self.close_window(number);
        Some(number)
    }

    /// Removes a bounded number of the history rows of closed windows.
    pub(crate) fn sweep_closed(&mut self) {
        for _ in 0..SWEPT_PER_ENTRY_MAX {
            let Some(window) = self.closed_windows.first().copied() else {
                break;
            };
            if let Some(at) = self.first_run(window) {
                self.tables.history.set(window, at, 0);
            }
            // List a window exactly while it has rows, to match an index rebuilt from a snapshot.
            if self.first_run(window).is_none() {
                self.closed_windows.remove(&window);
            }
        }
    }

    /// Stores a scope's window and indexes its expiry, which depends on the override too.
    pub(super) fn set_window(&mut self, number: ScopeNumber, window: Option<Meter>) {
        self.change_scope(number, |scope| scope.window = window.map(Into::into));
        let r#override = self.rate_override_at(number);
        let after = window.and_then(|window| window.expires_at(r#override, self.history()));
        let before = match after {
            Some(at) => self.expires_at.insert(number, at),
            None => self.expires_at.remove(&number),
        };
        self.expiries.reschedule(number, before, after);
        self.changes.push(Change::Rate(number));
    }

    pub(super) fn discard_history(&mut self, window: u64) {
        if self.first_run(window).is_some() {
            self.closed_windows.insert(window);
        }
    }

    /// The time of the window's oldest history row.
    fn first_run(&self, window: u64) -> Option<Instant> {
        let first = self.tables.history.first_from(window, Instant::EPOCH);
        first.map(|(at, _)| at)
    }
}
