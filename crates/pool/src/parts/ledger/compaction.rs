//! Once a day, merges the days that no budget needs into billing months, and drops the oldest months.
//!
//! No count depends on this work. It visits each book's accounts, and then its segments.

use alloc::collections::BTreeMap;
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::ops::Bound;

use super::{Ledger, account_bytes};
use crate::model::date::DAY_US;
use crate::model::ledger::{
    AccountKey, AccountKind, Adoption, BillingDays, Compaction, DAYS_KEPT_US, MONTHS_KEPT_US,
    Segment,
};
use crate::model::time::Instant;

/// How many accounts an entry visits. A book's segments count as this many of them.
const ACCOUNTS_PER_ENTRY: usize = 256;
const ACCOUNTS_PER_BOOK: usize = 16;

/// The day on which the months of a quota begin, or those of a tenant that has its own.
pub(crate) type BillingDayOf<'a> = &'a dyn Fn(&str, Option<&Arc<str>>) -> Option<u8>;

/// The segments of a book that are old enough to merge.
struct OldSegments {
    segments: BTreeMap<u64, Segment>,
    /// Reports tell segments apart by these, so only those with the same ones merge.
    adoptions: BTreeMap<u64, Vec<Adoption>>,
    /// The sequence numbers of the first segment that is kept, and of the first that is too young.
    kept: u64,
    young: u64,
}

impl OldSegments {
    fn can_merge(&self, earlier: u64, later: u64, days: BillingDays) -> bool {
        let segment = |sequence| self.segments.range(..=sequence).next_back();
        let pair = segment(earlier).zip(segment(later));
        later < self.young
            && pair.is_some_and(|(a, b)| {
                a.0 == b.0 || a.1.can_merge(b.1, days) && self.have_same_adoptions(*a.0, *b.0)
            })
    }

    fn have_same_adoptions(&self, one: u64, other: u64) -> bool {
        self.adoptions.get(&one) == self.adoptions.get(&other)
    }
}

impl Ledger {
    pub(crate) fn is_compacting(&self) -> bool {
        let pass = self.tables.compaction.get(&());
        pass.is_some_and(|pass| pass.reached.is_some())
    }

    /// Does the bounded part of the compaction that one log entry may do.
    pub(crate) fn compact(&mut self, now: Instant, day_of: BillingDayOf<'_>) {
        self.expire_metadata(now);
        let pass = self.tables.compaction.get(&());
        let Some(Compaction { at, mut reached }) = pass.filter(|it| it.at <= now).cloned() else {
            return;
        };
        let at = if reached.is_some() { at } else { now };
        let (mut book, mut budget) = (
            reached.as_ref().map_or(0, |it| it.0.book),
            ACCOUNTS_PER_ENTRY,
        );
        while let Some((number, _)) = self.book_from(book) {
            let old = self.old_segments(number, at);
            let (from, mut days) = match reached.take() {
                Some((key, days)) => (Bound::Excluded(key), days),
                None => (
                    Bound::Included(AccountKey::of(number, AccountKind::Other)),
                    BillingDays::default(),
                ),
            };
            let accounts = self.tables.accounts.range((from, Bound::Unbounded));
            let keys = accounts
                .map(|(key, _)| key)
                .take_while(|it| it.book == number);
            let quotas = Vec::from_iter(self.quotas_of(number, Instant::EPOCH));
            for key in Vec::from_iter(keys.take(budget + 1).cloned()) {
                let own = self.billing_days(&quotas, &key.name, day_of);
                self.compact_account(&key, &old, own);
                days = days.union(own);
                if budget == 0 {
                    let reached = Some((key, days));
                    return self
                        .tables
                        .compaction
                        .insert((), Compaction { at, reached });
                }
                budget -= 1;
            }
            self.compact_segments(number, &old, days);
            (book, budget) = (number + 1, budget.saturating_sub(ACCOUNTS_PER_BOOK));
        }
        self.tables.compaction.remove(&());
        if self.tables.books.len() > 0 {
            let (at, reached) = (at.plus_us(DAY_US), None);
            self.tables
                .compaction
                .insert((), Compaction { at, reached });
        }
    }

    fn old_segments(&self, book: u32, now: Instant) -> OldSegments {
        let first_within = |age_us: i64| {
            let mut segments = self.segments(book);
            let first = segments.find(|(_, it)| it.last >= now.plus_us(-age_us));
            // A segment that opens during the pass has a greater number than any so far.
            let next = || self.book(book).map_or(0, |book| book.sequence + 1);
            first.map_or_else(next, |(sequence, _)| sequence)
        };
        let (kept, young) = (first_within(MONTHS_KEPT_US), first_within(DAYS_KEPT_US));
        let segments = self.segments(book).take_while(|it| it.0 < young);
        let adoptions = self.tables.adoptions.range((book, 0)..(book, young));
        OldSegments {
            adoptions: adoptions.map(|(key, all)| (key.1, all.clone())).collect(),
            segments: segments.map(|(number, it)| (number, it.clone())).collect(),
            kept,
            young,
        }
    }

    /// Every current or former billing day by which an account's months are reported.
    fn billing_days(
        &self,
        quotas: &[Arc<str>],
        tenant: &Arc<str>,
        day_of: BillingDayOf<'_>,
    ) -> BillingDays {
        let tenants = [None]
            .into_iter()
            .chain((!tenant.is_empty()).then_some(Some(tenant)));
        let pairs = tenants.flat_map(|tenant| quotas.iter().map(move |quota| (quota, tenant)));
        let days = pairs.flat_map(|(quota, tenant)| {
            let former = self.former_calendars(quota, tenant).iter();
            former
                .filter_map(|it| it.starts_on)
                .chain(day_of(quota, tenant))
        });
        days.collect()
    }

    fn compact_account(&mut self, key: &AccountKey, old: &OldSegments, days: BillingDays) {
        let Some(cells) = self
            .tables
            .accounts
            .get(key)
            .filter(|_| !old.segments.is_empty())
        else {
            return;
        };
        let compacted = cells.compacted(old.kept, |a, b| old.can_merge(a, b, days));
        if compacted.newest().is_none() {
            self.index.bytes -= account_bytes(key, cells);
            self.tables.accounts.remove(key);
        } else if compacted != *cells {
            self.change_account(key, |cells| *cells = compacted);
        }
    }

    fn drop_segment(&mut self, key: (u32, u64)) {
        self.remove_segment(key);
        self.change_adoptions(key, Vec::clear);
    }

    fn compact_segments(&mut self, book: u32, old: &OldSegments, days: BillingDays) {
        let mut current: Option<(u64, Segment)> = None;
        for (&sequence, segment) in &old.segments {
            match &mut current {
                _ if sequence < old.kept => self.drop_segment((book, sequence)),
                Some((first, merged))
                    if merged.can_merge(segment, days)
                        && old.have_same_adoptions(*first, sequence) =>
                {
                    (merged.last, merged.dates.1) = (segment.last, segment.dates.1);
                    self.drop_segment((book, sequence));
                    self.put_segment((book, *first), merged.clone());
                }
                _ => current = Some((sequence, segment.clone())),
            }
        }
        let resets = self
            .tables
            .resets
            .range(AccountKey::of(book, AccountKind::Other)..);
        let resets = resets.take_while(|(key, _)| key.book == book);
        let ended = resets.filter(|(_, resets)| resets.iter().any(|it| it.sequence < old.young));
        for key in Vec::from_iter(ended.map(|(key, _)| key.clone())) {
            self.change_resets(key, |resets| resets.retain(|it| it.sequence >= old.young));
        }
        let ended = self.tables.reset_months.range((book, 0)..(book, old.young));
        for reset in Vec::from_iter(ended.map(|(reset, _)| *reset)) {
            self.remove_reset_months(reset);
        }
        if self.segments(book).next().is_none()
            && let Some(removed) = self.tables.books.remove(&book)
        {
            self.index.books.remove(&removed.quota);
        }
    }
}
