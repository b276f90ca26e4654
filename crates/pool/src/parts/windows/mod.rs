//! Rate windows, with the overrides, backoffs and pauses that modify them.
//!
//! A *scope* is a named row with at most one open window. It is a *pool*, which also has jobs, or a
//! *bucket*, which is only a rate. A quota's first rate is the window of its pool, `cap:NAME`. Each
//! other rate has a bucket. A tenant's windows are in one compact row, or at times in buckets.
//!
//! A window is opened by its first *charge*: a job's start, or a *take*, which uses a rate and runs
//! nothing. It gets that charge's settings. `Meter` does the arithmetic of the three styles:
//!
//! | Style | Expires | A job with other settings |
//! |---|---|---|
//! | Fixed | At its boundary | Changes nothing |
//! | Sliding | When its last charge has aged out | Replaces them, if it has this style and is the `newest` job to start |
//! | Token bucket | When it is full, unless its rate is overridden | The same |
//!
//! A window is *converted* to other settings when its quota is edited, or when a job comes to a bucket
//! that only takes have used. An admin's *reset* closes it, which forgets what was used, and leaves any
//! override, backoff and pause in place.
//!
//! | File | Job |
//! |---|---|
//! | `scopes` | Creates, finds and removes scopes |
//! | `openings` | Whether a cost fits now, and if not, when |
//! | `charges` | Charges, refunds, converts, closes and expires windows |
//! | `overrides` | An admin's replacement for a scope's count, window length or concurrency |
//! | `credits` | What credits add to a budget's capacity |
//! | `backoffs` | Blocks a scope until a time, whatever its window has left |
//! | `pauses` | The same for an admin's pause, which may have no end |
//! | `tenants` | The rows of tenants |
//!
//! This part refuses no charge and wakes nobody, so the caller must:
//!
//! - ask whether a cost fits before charging it, unless the use has already happened;
//! - check for room before it adds an override, a backoff or the window of a take;
//! - begin each entry by removing what has ended: backoffs, pauses, windows, their history, and overrides.

mod backoffs;
mod charges;
mod credits;
mod openings;
mod overrides;
mod paces;
mod pauses;
mod scopes;
mod slowdowns;
mod tables;
mod tenants;
#[cfg(test)]
mod tests;

pub(crate) use charges::TicketMatch;
pub(crate) use openings::OpenWindow;
pub(crate) use overrides::{FullOverride, OverriddenLimit};
pub(crate) use tenants::Tenant;

use alloc::borrow::Cow;
use alloc::boxed::Box;
use alloc::collections::BTreeSet;
use alloc::format;
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;

use crate::collections::sorted::{SortedMap, SortedSet};
use crate::model::change::Change;
use crate::model::job::ScopeNumber;
use crate::model::time::Instant;
use crate::model::window::packed::PackedWindow;
use crate::parts::windows::tables::WindowsTables;
use crate::schema::rows::Row;

/// Invariants:
/// - Scope and window numbers are never reused, so a refund cannot reach a later window.
/// - An expired window or backoff blocks nothing. Until its row is swept, it still keeps its scope and
///   counts toward the limits on rows. An override applies until its row is removed.
/// - `expiries` has each stored window that will expire, because only `set_window` stores one.
/// - Between commands, every history row belongs to a stored window or to one in `closed_windows`.
#[derive(Debug, Default)]
pub(crate) struct Windows {
    tables: WindowsTables,
    scope_names: SortedMap<Arc<str>, ScopeNumber>,
    /// When each window expires unless it is charged again.
    expires_at: SortedMap<ScopeNumber, Instant>,
    /// The same, by time.
    expiries: SortedSet<(Instant, ScopeNumber)>,
    /// The numbers of closed sliding windows whose history rows are not swept yet.
    closed_windows: SortedSet<u64>,
    override_names: SortedMap<Box<str>, ScopeNumber>,
    override_ends: SortedSet<(Instant, ScopeNumber)>,
    credit_ends: SortedSet<(Instant, ScopeNumber)>,
    backoff_ends: SortedSet<(Instant, ScopeNumber)>,
    backoff_names: SortedMap<Box<str>, ScopeNumber>,
    pause_index: pauses::PauseIndex,
    tenants: tenants::TenantIndex,
    pub(crate) changes: Vec<Change>,
}

impl Windows {
    pub(crate) fn rebuild_indexes(&mut self) {
        // Computing the expiries below reads this index.
        self.tables.history.rebuild_index();
        let mut stored_windows = BTreeSet::new();
        let mut expiries = Vec::new();
        for (number, scope) in self.tables.scopes.iter() {
            self.scope_names.insert(Arc::from(&*scope.name), *number);
            if scope.sizes.is_some() {
                self.override_names.insert(scope.name.clone(), *number);
                let ends_at = self.first_override_end(*number);
                self.override_ends.reschedule(*number, None, ends_at);
            }
            if let Some(until) = self.tables.backoffs.get(number) {
                self.backoff_ends.insert((*until, *number));
                self.backoff_names.insert(scope.name.clone(), *number);
            }
            if let Some(pause) = self.tables.pauses.get(number) {
                self.pause_index.insert(&scope.name, *number, pause);
            }
            stored_windows.extend(scope.window.as_ref().map(|window| window.number));
            expiries.extend(self.compute_expiry(*number, scope).map(|at| (at, *number)));
        }
        let credits = self.tables.credits.iter();
        self.credit_ends = credits
            .map(|(scope, (_, until))| (*until, *scope))
            .collect();
        self.expires_at
            .extend(expiries.iter().map(|(at, number)| (*number, *at)));
        self.expiries = SortedSet::from_iter(expiries);
        self.tenants = self.derive_tenant_index();
        let of_tenants = self.tables.tenants.iter().flat_map(|(_, row)| &row.windows);
        stored_windows.extend(of_tenants.filter_map(PackedWindow::history_key));
        let with_history = self
            .tables
            .history
            .runs
            .iter()
            .map(|((window, _), _)| *window);
        self.closed_windows
            .extend(with_history.filter(|window| !stored_windows.contains(window)));
    }

    /// The other rows that decide a scope's rate, for the partial copy of a dry run.
    pub(crate) fn dependent_rows(&self, number: ScopeNumber) -> Vec<Row<'_>> {
        let WindowsTables {
            large_overrides,
            backoffs,
            ..
        } = &self.tables;
        let mut rows = Vec::new();
        if let Some(window) = self.scope(number).and_then(|scope| scope.window.as_ref()) {
            rows.extend(self.history_rows(window.number));
        }
        rows.extend(
            self.tables
                .paces
                .get(&number)
                .map(|pace| Row::Pace(number, *pace)),
        );
        rows.extend(self.is_batch_pace(number).then_some(Row::BatchPace(number)));
        rows.extend(
            self.slowdown(number)
                .map(|it| Row::Slowdown(number, Cow::Borrowed(it))),
        );
        rows.extend(
            large_overrides
                .get(&number)
                .map(|count| Row::LargeOverride(number, *count)),
        );
        rows.extend(
            self.override_author(number)
                .map(|author| Row::QuotaOverride(number, Arc::clone(author))),
        );
        rows.extend(
            self.credit_at(number)
                .map(|it| Row::WindowCredit(number, it)),
        );
        let pause = self.tables.pauses.get(&number);
        rows.extend(pause.map(|pause| Row::Pause(number, Cow::Borrowed(pause))));
        let split = self.tables.split_overrides.get(&number);
        rows.extend(split.map(|split| Row::SplitOverride(number, Cow::Borrowed(split))));
        rows.extend(
            backoffs
                .get(&number)
                .map(|until| Row::Backoff(number, *until)),
        );
        rows
    }

    fn history_rows(&self, window: u64) -> impl Iterator<Item = Row<'_>> {
        let all = (window, Instant::EPOCH)..(window + 1, Instant::EPOCH);
        let (runs, large) = (
            self.history().runs.range(all.clone()),
            self.history().large_runs.range(all),
        );
        let runs = runs.map(|((window, at), units)| Row::Run(*window, *at, *units));
        runs.chain(large.map(|((window, at), units)| Row::LargeRun(*window, *at, *units)))
    }

    pub(crate) fn check_invariants(&self) -> Result<(), String> {
        let (mut expiries, mut overrides) = (BTreeSet::new(), 0);
        for (number, scope) in self.iter() {
            let expiry = self.compute_expiry(number, scope);
            if self.number(&scope.name) != Some(number) || self.expiry_of(number) != expiry {
                return Err(format!("{} is indexed wrongly", scope.name));
            }
            expiries.extend(expiry.map(|at| (at, number)));
            overrides += usize::from(scope.sizes.is_some());
        }
        for (number, split) in self.tables.split_overrides.iter() {
            if self.scope(*number).and_then(|scope| scope.sizes.clone()) != Some(split.combined()) {
                return Err(format!("{split:?} is not the override of its pool"));
            }
        }
        if !self.expiries.iter().eq(&expiries)
            || self.override_names.len() != overrides
            || self.backoff_ends.len() != self.tables.backoffs.len()
        {
            return Err("the windows, overrides or backoffs do not match their indexes".into());
        }
        self.check_tenants()
    }
}
