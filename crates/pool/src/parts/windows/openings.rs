//! Reads a scope's rate: whether a cost fits now, and if not, when.

use alloc::boxed::Box;

use crate::model::job::{JobNumber, ScopeNumber};
use crate::model::limits::Style;
use crate::model::outcome::Refusal;
use crate::model::preconditions::check_count;
use crate::model::quota::{HISTORY_RUNS_MAX, OPEN_WINDOWS_MAX};
use crate::model::rate::{Rate, RateOverride};
use crate::model::scope::Scope;
use crate::model::time::Instant;
use crate::model::window::Opening;
use crate::model::window::history::History;
use crate::model::window::meter::Meter;
use crate::parts::windows::Windows;
use crate::schema::header::Header;

/// An open window, with what its arithmetic needs.
pub(crate) struct OpenWindow<'a> {
    pub(crate) meter: Meter,
    pub(crate) r#override: RateOverride,
    pub(super) stored: &'a History,
    /// Replaces the stored history for a tenant whose row has missed an edit.
    pub(super) copy: Option<Box<History>>,
}

impl OpenWindow<'_> {
    pub(crate) fn history(&self) -> &History {
        self.copy.as_deref().unwrap_or(self.stored)
    }

    pub(crate) fn with_job_count(mut self, own: Option<Rate>) -> Self {
        self.meter = self.meter.with_job_count(own);
        self
    }

    pub(crate) fn used(&self, at: Instant) -> u64 {
        self.meter.used(self.r#override, at, self.history())
    }

    pub(crate) fn is_open(&self, cost: u64, at: Instant) -> bool {
        self.meter
            .is_open(cost, self.r#override, at, self.history())
    }

    pub(crate) fn opening(&self, cost: u64, at: Instant) -> Opening {
        self.meter
            .opening(cost, self.r#override, at, self.history())
    }

    pub(crate) fn replenished_at(&self) -> Option<Instant> {
        self.meter.replenished_at(self.r#override, self.history())
    }
}

impl Windows {
    /// The open window of a scope.
    pub(crate) fn read(&self, number: ScopeNumber, at: Instant) -> Option<OpenWindow<'_>> {
        let scope = self.scope(number)?;
        Some(OpenWindow {
            meter: self.live_window(number, scope, at)?,
            r#override: self.rate_override(number, scope),
            stored: self.history(),
            copy: None,
        })
    }

    /// A budget's window that is not stored.
    pub(crate) fn budget_window(
        &self,
        settings: Rate,
        count: u64,
        ends_at: Instant,
    ) -> OpenWindow<'_> {
        OpenWindow {
            meter: Meter::fixed(settings, count, ends_at),
            r#override: RateOverride::default(),
            stored: self.history(),
            copy: None,
        }
    }

    /// The open window with this ID, in a scope or a tenant's row.
    pub(crate) fn read_stored(&self, id: &str, at: Instant) -> Option<OpenWindow<'_>> {
        if let Some(number) = self.number(id) {
            return self.read(number, at);
        }
        let (tenant, window) = self.tenant_of_window(id)?;
        tenant.read(|rate| rate.is_named_by(&window), at)
    }

    /// The charges of all sliding windows, which a `Meter` needs for its arithmetic.
    pub(crate) fn history(&self) -> &History {
        &self.tables.history
    }

    /// A scope's override as an admin set it, without credits.
    pub(super) fn stored_override(&self, number: ScopeNumber, scope: &Scope) -> RateOverride {
        let r#override = scope.sizes.as_ref();
        let large_count = r#override.and_then(|_| self.tables.large_overrides.get(&number));
        RateOverride::new(r#override, large_count.copied())
    }

    /// The effect of a scope's override and credits on its rate.
    pub(crate) fn rate_override(&self, number: ScopeNumber, scope: &Scope) -> RateOverride {
        let belongs_to_quota = scope.sizes.is_some() && self.override_author(number).is_some();
        let credit = self.credit_at(number).map_or(0, |(amount, _)| amount);
        let r#override = self.stored_override(number, scope);
        r#override.of_quota(belongs_to_quota).with_credit(credit)
    }

    fn has_adjusted_rates(&self) -> bool {
        !self.override_names.is_empty() || !self.credit_ends.is_empty()
    }

    pub(crate) fn rate_override_at(&self, number: ScopeNumber) -> RateOverride {
        let found = || Some(self.rate_override(number, self.scope(number)?));
        self.has_adjusted_rates()
            .then(found)
            .flatten()
            .unwrap_or_default()
    }

    pub(crate) fn named_rate_override(&self, name: &str) -> RateOverride {
        let found = || Some(self.rate_override_at(self.number(name)?));
        self.has_adjusted_rates()
            .then(found)
            .flatten()
            .unwrap_or_default()
    }

    pub(crate) fn override_count_at(&self, number: ScopeNumber) -> Option<u64> {
        self.rate_override(number, self.scope(number)?).count
    }

    /// The window of a scope, unless it has expired (S30).
    pub(crate) fn live_window(
        &self,
        number: ScopeNumber,
        scope: &Scope,
        at: Instant,
    ) -> Option<Meter> {
        let window = Meter::from(scope.window.as_ref()?);
        let is_expired = if window.settings.style == Style::Sliding {
            // The index saves a search of the history.
            self.expiry_of(number)
                .is_some_and(|expires_at| expires_at <= at)
        } else {
            window.is_expired(self.rate_override(number, scope), at, self.history())
        };
        (!is_expired).then_some(window)
    }

    /// The scope with this name, and its open window.
    pub(crate) fn named_window(&self, name: &str, now: Instant) -> Option<(ScopeNumber, Meter)> {
        let number = self.number(name)?;
        Some((number, self.live_window(number, self.scope(number)?, now)?))
    }

    /// The open window of a bucket that only takes have used. From format 3, the caller converts
    /// it before a job uses it. No job has number 0.
    pub(crate) fn window_of_takes(
        &self,
        bucket: &str,
        header: &Header,
    ) -> Option<(ScopeNumber, Meter)> {
        let number = self.number(bucket)?;
        let newest = self.scope(number)?.window.as_ref()?.newest;
        let is_replaced = newest == JobNumber(0) && header.features().jobs_own_their_windows();
        is_replaced.then(|| self.named_window(bucket, header.now()))?
    }

    /// When the scope's rate next allows a start of this cost. Without a window, only an override,
    /// backoff or pause blocks it, since the cost was checked against the job's own rate (S62). `Never` means not
    /// while the current override lasts. `own` is the rate whose count holds the job at a key.
    pub(crate) fn rate_opening(
        &self,
        number: ScopeNumber,
        cost: u64,
        own: Option<Rate>,
        at: Instant,
    ) -> Opening {
        let Some(scope) = self.scope(number) else {
            return Opening::Open;
        };
        let r#override = self.rate_override(number, scope);
        if r#override.count.is_some_and(|count| count < cost.max(1)) {
            return Opening::Never;
        }
        let window = self.live_window(number, scope, at);
        let opening = window.map_or(Opening::Open, |it| {
            it.with_job_count(own)
                .opening(cost, r#override, at, &self.tables.history)
        });
        opening.not_before(self.suspended_until(number, at))
    }

    /// Whether `rate_opening` is `Open`, which is cheaper to tell than a later time.
    pub(crate) fn is_rate_open(
        &self,
        number: ScopeNumber,
        cost: u64,
        own: Option<Rate>,
        at: Instant,
    ) -> bool {
        let Some(scope) = self.scope(number) else {
            return true;
        };
        let r#override = self.rate_override(number, scope);
        let window = self
            .live_window(number, scope, at)
            .map(|it| it.with_job_count(own));
        r#override.count.is_none_or(|count| cost.max(1) <= count)
            && self.suspended_until(number, at).is_none()
            && window.is_none_or(|it| it.is_open(cost, r#override, at, &self.tables.history))
    }

    /// When the scope's window expires unless it is charged again.
    pub(crate) fn expiry_of(&self, number: ScopeNumber) -> Option<Instant> {
        self.expires_at.get(&number).copied()
    }

    pub(super) fn compute_expiry(&self, number: ScopeNumber, scope: &Scope) -> Option<Instant> {
        let window = Meter::from(scope.window.as_ref()?);
        window.expires_at(self.rate_override(number, scope), self.history())
    }

    /// Checks the limits on windows and history rows before a take, which the limit on jobs does not
    /// bound (S72). `scope` is `None` if it does not exist yet.
    pub(crate) fn check_room(
        &self,
        scope: Option<ScopeNumber>,
        style: Style,
    ) -> Result<(), Refusal> {
        let scope = scope.and_then(|number| self.scope(number));
        let is_open = scope.is_some_and(|scope| scope.window.is_some());
        check_count(is_open, self.expiries.len(), OPEN_WINDOWS_MAX)?;
        check_count(
            style != Style::Sliding,
            // Tenant rows have their own bound.
            self.history()
                .runs
                .len()
                .saturating_sub(self.tenants_size().runs as usize),
            HISTORY_RUNS_MAX,
        )
    }
}
