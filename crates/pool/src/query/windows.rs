//! Views of rate windows, whether they are in a scope or in a tenant's row.

use alloc::borrow::Cow;

use crate::engine::ClusterState;
use crate::model::job::ScopeNumber;
use crate::model::rate::saturate;
use crate::model::time::Instant;
use crate::parts::windows::{OpenWindow, OverriddenLimit};
use crate::query::QueryView;
use crate::query::pools::WindowView;

fn view_of<'a>(name: &'a str, window: &OpenWindow<'_>, at: Instant) -> Option<WindowView<'a>> {
    let shown = window
        .meter
        .summary(window.r#override, at, window.history())?;
    Some(WindowView {
        name,
        number: window.meter.number,
        count: saturate(shown.count),
        max: saturate(shown.max),
        settings: window.meter.settings.under(window.r#override).narrow(),
        expires_at: shown.expires_at,
        sizes: None,
        settings_differ: false,
    })
}

impl ClusterState {
    /// A scope's open window as of `at`, or the state's timestamp if that is later.
    #[must_use]
    pub fn window(&self, name: &str, at: Instant) -> Option<WindowView<'_>> {
        self.query_view().window(name, at)
    }

    /// [`ClusterState::window`] for long listings: the state need not keep a copy of a tenant's window ID.
    #[must_use]
    pub fn window_with_id<'a>(&'a self, id: &'a str, at: Instant) -> Option<WindowView<'a>> {
        let at = at.max(self.now());
        match self.windows.number(id) {
            Some(number) => self.query_view().window_view(number, at),
            None => view_of(id, &self.gates().read_named(id, at)?, at),
        }
    }

    /// Lists open windows after the cursor, in name order.
    pub fn windows(&self, after: &str, at: Instant) -> impl Iterator<Item = WindowView<'_>> {
        self.window_ids(after)
            .filter_map(move |id| self.window(&id, at))
    }

    /// Lists the IDs after the cursor that may have an open window, in order. Each takes bounded time.
    pub fn window_ids(&self, after: &str) -> impl Iterator<Item = Cow<'_, str>> + use<'_> {
        let mut scopes = self
            .windows
            .names_after(after)
            .map(|(name, _)| name)
            .peekable();
        let mut tenants = self.windows.tenant_window_ids(after).peekable();
        core::iter::from_fn(move || {
            let scope = scopes.next_if(|scope| tenants.peek().is_none_or(|id| **scope < **id));
            scope
                .map(Cow::Borrowed)
                .or_else(|| tenants.next().map(Cow::Owned))
        })
    }

    /// Whether a [`Gate::Rate`](crate::scope::Gate::Rate) with this number is the job's window with this ID.
    #[must_use]
    pub fn is_gate_of(&self, number: ScopeNumber, id: &str) -> bool {
        match self.definitions.rate_named(id) {
            Some(rate) if rate.is_tenants() && number == rate.rate.tenant_gate() => true,
            _ => self.scope_name(number) == Some(id),
        }
    }
}

impl<'a> QueryView<'a> {
    pub(super) fn window_view(self, number: ScopeNumber, at: Instant) -> Option<WindowView<'a>> {
        let at = at.max(self.gates.now());
        let (scope, window) = (
            self.gates.windows.scope(number)?,
            self.gates.windows.read(number, at)?,
        );
        Some(WindowView {
            sizes: self
                .gates
                .windows
                .override_at(number, OverriddenLimit::Rate),
            settings_differ: self.gates.definitions.quota_at(number).is_none()
                && self
                    .gates
                    .jobs
                    .members()
                    .rates_differ(number, window.meter.settings),
            ..view_of(&scope.name, &window, at)?
        })
    }

    /// See `ClusterState::window`.
    pub(crate) fn window(self, name: &str, at: Instant) -> Option<WindowView<'a>> {
        if let Some(number) = self.gates.windows.number(name) {
            return self.window_view(number, at);
        }
        let at = at.max(self.gates.now());
        let window = self.gates.read_named(name, at)?;
        view_of(self.gates.windows.intern_window_id(name), &window, at)
    }
}
