//! Overrides: an admin's replacement for a scope's count, window length or concurrency (S33).
//!
//! A scope's row calls its override `sizes`. What its window has counted stays counted. A count
//! or concurrency of 0 is a pause.

use crate::collections::sorted::SortedSet;
use crate::collections::violations::Required;
use crate::model::definitions::{OVERRIDES_MAX, Override};
use crate::model::job::ScopeNumber;
use crate::model::outcome::Refusal;
use crate::model::preconditions::check_count;
use crate::model::rate::RateOverride;
use crate::model::time::Instant;
use crate::parts::definitions::Definitions;
use crate::parts::windows::Windows;
use crate::schema::header::Header;
use alloc::sync::Arc;

/// An override with what its scope's row cannot hold.
pub(crate) struct NewOverride {
    pub(crate) r#override: Override,
    /// Replaces the override's own count, which has only 32 bits.
    pub(crate) large_count: Option<u64>,
    /// Set for the override of a quota, from format 4.
    pub(crate) author: Option<Arc<str>>,
}

impl Windows {
    /// The override of a pool or bucket.
    pub(crate) fn override_of(&self, name: &str) -> Option<&Override> {
        self.scope(self.number(name)?)?.sizes.as_ref()
    }

    /// The full count of a pool's or bucket's override. [`Override::count`] has only 32 bits (S68).
    pub(crate) fn override_count(&self, name: &str) -> Option<u64> {
        self.named_rate_override(name).count
    }

    /// Checks that there is room for overrides of all these scopes.
    pub(crate) fn check_override_room<'a>(
        &self,
        names: impl IntoIterator<Item = &'a str>,
    ) -> Result<(), Refusal> {
        let added = names
            .into_iter()
            .filter(|name| self.override_of(name).is_none())
            .count();
        check_count(
            added == 0,
            self.override_total + added.saturating_sub(1),
            OVERRIDES_MAX,
        )
    }

    /// When each override with an expiry ends. The caller removes it then.
    pub(crate) fn override_ends(&self) -> &SortedSet<(Instant, ScopeNumber)> {
        &self.override_ends
    }

    pub(crate) fn override_author(&self, number: ScopeNumber) -> Option<&Arc<str>> {
        self.tables.quota_overrides.get(&number)
    }

    /// Sets or removes an override, and adapts the open window.
    pub(crate) fn set_override(
        &mut self,
        number: ScopeNumber,
        new: Option<NewOverride>,
        header: &Header,
        definitions: &Definitions,
    ) {
        let (r#override, large_count, author) = new
            .map(|new| (Some(new.r#override), new.large_count, new.author))
            .unwrap_or_default();
        let stamp = header.stamp;
        let Some(scope) = self.scope(number).required() else {
            return;
        };
        let mut window = self.live_window(number, scope, stamp.at);
        if let Some(window) = &mut window {
            let before = self.rate_override(number, scope);
            let after =
                RateOverride::new(r#override.as_ref(), large_count).of_quota(author.is_some());
            let stamp = definitions.stamp_for(&scope.name, after, stamp);
            window.reconfigure(window.settings, before, after, &stamp, &self.tables.history);
        } else {
            self.close_window(number);
        }
        self.tables.large_overrides.remove(&number);

        if let Some(count) = large_count {
            self.tables.large_overrides.insert(number, count);
        }
        self.tables.quota_overrides.remove(&number);
        if let Some(author) = author {
            self.tables.quota_overrides.insert(number, author);
        }
        let ends_at = r#override
            .as_ref()
            .and_then(|r#override| r#override.expires_at);
        self.override_total += usize::from(r#override.is_some());
        let old = self
            .change_scope(number, |scope| {
                core::mem::replace(&mut scope.sizes, r#override)
            })
            .flatten();
        self.override_total -= usize::from(old.is_some());
        self.override_ends
            .reschedule(number, old.and_then(|old| old.expires_at), ends_at);
        self.set_window(number, window);
        self.mark_for_packing_at(number);
    }
}
