//! Overrides: an admin's replacement for a scope's count, window length or concurrency (S33).
//!
//! A scope's row calls its override `sizes`. What its window has counted stays counted. A count
//! or concurrency of 0 is a pause.
//!
//! A quota's pool has two limits, `max` and the first rate, and each has its own override (S141).
//! `sizes` has the values of both, so a gate reads one row. A [`SplitOverride`] keeps their expiries,
//! notes and authors apart.

use crate::collections::sorted::SortedSet;
use crate::collections::violations::Required;
use crate::model::definitions::{OVERRIDES_MAX, Override};
use crate::model::job::ScopeNumber;
use crate::model::outcome::Refusal;
use crate::model::preconditions::check_count;
use crate::model::rate::RateOverride;
use crate::model::scope::SplitOverride;
use crate::model::time::Instant;
use crate::parts::definitions::Definitions;
use crate::parts::windows::Windows;
use crate::schema::header::Header;
use alloc::sync::Arc;
use core::ops::Bound;

/// An override with what its scope's row cannot hold.
#[derive(Clone)]
pub(crate) struct FullOverride {
    pub(crate) r#override: Override,
    /// Replaces the override's own count, which has only 32 bits.
    pub(crate) large_count: Option<u64>,
    /// Set for the override of a quota, from format 4.
    pub(crate) author: Option<Arc<str>>,
}

/// One of the two limits of a scope that an override can replace.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum OverriddenLimit {
    Max,
    Rate,
}

impl Windows {
    /// The override whose expiry and note apply to this limit, if it sets the limit at all.
    pub(crate) fn override_at(
        &self,
        number: ScopeNumber,
        limit: OverriddenLimit,
    ) -> Option<&Override> {
        let whole = self.scope(number)?.sizes.as_ref()?;
        Some(match (self.tables.split_overrides.get(&number), limit) {
            (None, _) => whole,
            (Some(split), OverriddenLimit::Max) => &split.max,
            (Some(split), OverriddenLimit::Rate) => &split.rate,
        })
    }

    /// The expiry of [`Windows::override_at`].
    pub(crate) fn override_end(
        &self,
        number: ScopeNumber,
        limit: OverriddenLimit,
    ) -> Option<Instant> {
        self.override_at(number, limit)?.expires_at
    }

    pub(super) fn first_override_end(&self, number: ScopeNumber) -> Option<Instant> {
        let limits = [OverriddenLimit::Max, OverriddenLimit::Rate].into_iter();
        limits
            .filter_map(|limit| self.override_end(number, limit))
            .min()
    }

    pub(crate) fn max_override_author(&self, number: ScopeNumber) -> Option<&Arc<str>> {
        match self.tables.split_overrides.get(&number) {
            Some(split) => split.max_author.as_ref(),
            None => self.override_author(number),
        }
    }

    pub(crate) fn named_limit_override(
        &self,
        id: &str,
        limit: OverriddenLimit,
    ) -> Option<FullOverride> {
        self.limit_override(self.number(id)?, limit)
    }

    /// A copy of what overrides one limit, without the values of the other.
    pub(crate) fn limit_override(
        &self,
        number: ScopeNumber,
        limit: OverriddenLimit,
    ) -> Option<FullOverride> {
        let mut r#override = self.override_at(number, limit)?.clone();
        let (large_count, author) = match limit {
            OverriddenLimit::Max => {
                (r#override.count, r#override.window_s) = (None, None);
                (None, self.max_override_author(number))
            }
            OverriddenLimit::Rate => {
                r#override.amount = None;
                let large_count = self.tables.large_overrides.get(&number).copied();
                (large_count, self.override_author(number))
            }
        };
        let values = [r#override.count, r#override.window_s, r#override.amount];
        values.iter().any(Option::is_some).then(|| FullOverride {
            r#override,
            large_count,
            author: author.cloned(),
        })
    }

    /// The override of a pool or bucket.
    pub(crate) fn override_of(&self, name: &str) -> Option<&Override> {
        self.scope(self.number(name)?)?.sizes.as_ref()
    }

    /// The full count of a pool's or bucket's override. [`Override::count`] has only 32 bits (S68).
    pub(crate) fn override_count(&self, name: &str) -> Option<u64> {
        let number = self.number(name)?;
        self.stored_override(number, self.scope(number)?).count
    }

    /// The scopes with an override and a greater name, in name order.
    pub(crate) fn overridden_after(
        &self,
        name: &str,
    ) -> impl Iterator<Item = (&str, ScopeNumber)> + use<'_> {
        let later = (Bound::Excluded(name), Bound::Unbounded);
        let names = self.override_names.range::<str, _>(later);
        names.map(|(name, number)| (&**name, *number))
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
            self.override_names.len() + added.saturating_sub(1),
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

    /// Sets or removes the override of one limit, or with `None` of the whole scope, and adapts the
    /// open window.
    pub(crate) fn set_override(
        &mut self,
        number: ScopeNumber,
        limit: Option<OverriddenLimit>,
        new: Option<FullOverride>,
        header: &Header,
        definitions: &Definitions,
    ) {
        let (new, split) = match limit {
            None => (new, None),
            Some(OverriddenLimit::Max) => {
                combine(new, self.limit_override(number, OverriddenLimit::Rate))
            }
            Some(OverriddenLimit::Rate) => {
                combine(self.limit_override(number, OverriddenLimit::Max), new)
            }
        };
        let ended_at = self.first_override_end(number);
        let (r#override, large_count, author) =
            new.map_or_default(|new| (Some(new.r#override), new.large_count, new.author));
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
        self.tables.split_overrides.remove(&number);
        if let Some(split) = split {
            self.tables.split_overrides.insert(number, split);
        }
        let name = self
            .scope(number)
            .map_or_default(|scope| scope.name.clone());
        if r#override.is_some() {
            self.override_names.insert(name, number);
        } else {
            self.override_names.remove(&name);
        }
        self.change_scope(number, |scope| scope.sizes = r#override);
        let ends_at = self.first_override_end(number);
        self.override_ends.reschedule(number, ended_at, ends_at);
        self.set_window(number, window);
        self.mark_for_packing_at(number);
    }
}

/// What a scope stores for the overrides of its two limits.
fn combine(
    max: Option<FullOverride>,
    rate: Option<FullOverride>,
) -> (Option<FullOverride>, Option<SplitOverride>) {
    match (max, rate) {
        (Some(max), Some(rate)) => {
            let split = SplitOverride {
                max: max.r#override,
                max_author: max.author,
                rate: rate.r#override,
            };
            let r#override = split.combined();
            (Some(FullOverride { r#override, ..rate }), Some(split))
        }
        (max, rate) => (max.or(rate), None),
    }
}
