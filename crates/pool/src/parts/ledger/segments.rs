//! Opens and closes the segments of books, and gives them to new ancestors.

use alloc::sync::Arc;
use alloc::vec::Vec;

use super::{ITEM_BYTES, Ledger};
use crate::model::date::DAY_US;
use crate::model::ledger::{
    Adoption, Book, Compaction, FIRST_SEQUENCE, Gap, RecentDenials, Segment,
};
use crate::model::time::Instant;

impl Ledger {
    pub(crate) fn ensure_book(&mut self, quota: &str, now: Instant) -> u32 {
        if let Some(number) = self.book_of(quota) {
            return number;
        }
        let last = self.tables.books.iter().next_back();
        let number = last.map_or(0, |(last, _)| last.saturating_add(1));
        let book = Book {
            quota: quota.into(),
            sequence: FIRST_SEQUENCE,
            ..Book::default()
        };
        self.index.books.insert(Arc::clone(&book.quota), number);
        self.tables.books.insert(number, book);
        if self.tables.compaction.len() == 0 {
            let (at, reached) = (now.plus_us(DAY_US), None);
            self.tables
                .compaction
                .insert((), Compaction { at, reached });
        }
        number
    }

    /// The book of a quota, with a segment that is open now. If it needs a new one, `describe` gives
    /// that and the time at which it ends.
    pub(crate) fn open_book(
        &mut self,
        quota: &str,
        now: Instant,
        describe: impl FnOnce() -> (Segment, Instant),
    ) -> u32 {
        let number = self.ensure_book(quota, now);
        let open = self.book(number).filter(|book| now < book.open_until);
        if let Some(key) = open.map(|book| (number, book.segment)) {
            let segments = &mut self.tables.segments;
            if segments.get(&key).is_some_and(|it| it.last < now) {
                segments.change(&key, |segment| segment.last = now);
            }
            return number;
        }
        let (segment, open_until) = describe();
        let month = segment.dates.0.month(1);
        let sequence = self.tables.books.change(&number, |book| {
            book.sequence += 1;
            (book.segment, book.open_until) = (book.sequence, open_until);
            if book.month.0 != month {
                (book.month, book.tenants) = ((month, book.sequence), 0);
            }
            book.sequence
        });
        self.put_segment((number, sequence.unwrap_or_default()), segment);
        number
    }

    pub(crate) fn put_segment(&mut self, key: (u32, u64), segment: Segment) {
        self.remove_segment(key);
        self.index.add_segment(key.0, &segment);
        self.tables.segments.insert(key, segment);
    }

    pub(super) fn remove_segment(&mut self, key: (u32, u64)) {
        if let Some(old) = self.tables.segments.remove(&key) {
            self.index.remove_segment(key.0, &old);
        }
    }

    /// The next charge of the quota opens a segment, with the parents and calendars that it has then.
    pub(crate) fn close_segment(&mut self, quota: &str) {
        if let Some(number) = self.book_of(quota) {
            let books = &mut self.tables.books;
            books.change(&number, |book| book.open_until = Instant::EPOCH);
        }
    }

    /// The segment of a cell, and its sequence number.
    pub(crate) fn segment_at(&self, book: u32, sequence: u64) -> Option<(u64, &Segment)> {
        let mut segments = self.tables.segments.range((book, 0)..=(book, sequence));
        segments.next_back().map(|((_, number), it)| (*number, it))
    }

    pub(crate) fn segments(&self, book: u32) -> impl DoubleEndedIterator<Item = (u64, &Segment)> {
        let segments = self.tables.segments.range((book, 0)..=(book, u64::MAX));
        segments.map(|((_, number), segment)| (*number, segment))
    }

    /// The segments of all books that count for a quota.
    pub(crate) fn segments_for<'a>(&'a self, quota: &'a str) -> impl Iterator<Item = &'a Segment> {
        let segments = self.members(quota).flat_map(|book| self.segments(book));
        segments
            .map(|(_, segment)| segment)
            .filter(|segment| segment.counts_for(quota))
    }

    /// Makes what counts for `quota` from `since` on count for an ancestor too. Returns whether the
    /// ancestor gained anything. An `adoption` keeps that out of the reports that have ended.
    pub(crate) fn adopt(
        &mut self,
        quota: &str,
        ancestor: &Arc<str>,
        since: Instant,
        adoption: Option<&Adoption>,
    ) -> bool {
        let mut adopted = Vec::new();
        for book in self.members(quota) {
            let recent = self.segments(book).rev();
            let recent = recent.take_while(|(_, segment)| segment.last >= since);
            let missing = recent.filter(|(_, segment)| {
                segment.counts_for(quota)
                    && !segment.counts_for(ancestor)
                    && !segment.copied_to.contains(ancestor)
            });
            adopted.extend(missing.map(|(number, segment)| ((book, number), segment.clone())));
        }
        let has_gained = !adopted.is_empty();
        for (key, mut segment) in adopted {
            segment.quotas.push(Arc::clone(ancestor));
            segment.quotas.sort_unstable();
            self.put_segment(key, segment);
            self.change_adoptions(key, |all| all.extend(adoption.cloned()));
        }
        let gaps = self.gaps(quota, &(since..Instant::from_us(i64::MAX)));
        let gaps = gaps.filter(|(gap, _)| has_gained && *gap == Gap::Full);
        for (gap, range) in Vec::from_iter(gaps.cloned()) {
            self.add_gap(ancestor, gap, range);
        }
        has_gained
    }

    pub(super) fn adoptions(&self, segment: (u32, u64)) -> &[Adoption] {
        self.tables.adoptions.get(&segment).map_or(&[], |all| all)
    }

    pub(super) fn change_adoptions(
        &mut self,
        segment: (u32, u64),
        change: impl FnOnce(&mut Vec<Adoption>),
    ) {
        let mut adoptions = self.tables.adoptions.remove(&segment).unwrap_or_default();
        self.index.bytes -= adoptions.len() * ITEM_BYTES;
        change(&mut adoptions);
        self.index.bytes += adoptions.len() * ITEM_BYTES;
        if !adoptions.is_empty() {
            self.tables.adoptions.insert(segment, adoptions);
        }
    }

    /// When the cluster's time goes back, moves what was recorded in the future into the present (S139).
    /// `today` describes a segment of the present for a quota.
    pub(crate) fn rewind(&mut self, to: Instant, today: impl Fn(&str) -> Segment) {
        let books = self.tables.books.iter();
        for (book, quota) in Vec::from_iter(books.map(|(it, book)| (*it, Arc::clone(&book.quota))))
        {
            self.tables.books.change(&book, |book| {
                (book.open_until, book.denials) = (Instant::EPOCH, RecentDenials::default());
            });
            let future = self.segments(book).filter(|(_, segment)| segment.last > to);
            for number in Vec::from_iter(future.map(|(number, _)| number)) {
                self.tables.segments.change(&(book, number), |segment| {
                    if segment.first > to {
                        segment.dates = today(&quota).dates;
                    }
                    (segment.first, segment.last) = (segment.first.min(to), to);
                });
            }
        }
        for key in Vec::from_iter(self.tables.resets.iter().map(|(key, _)| key.clone())) {
            self.tables.resets.change(&key, |resets| {
                resets.iter_mut().for_each(|it| it.since = it.since.min(to));
            });
        }
        for key in Vec::from_iter(self.tables.reset_months.iter().map(|(key, _)| *key)) {
            self.tables.reset_months.change(&key, |starts| {
                starts.0.iter_mut().for_each(|at| *at = to.min(*at));
            });
        }
        for key in Vec::from_iter(self.tables.adoptions.iter().map(|(key, _)| *key)) {
            self.change_adoptions(key, |adoptions| {
                for Adoption {
                    at, month_start, ..
                } in adoptions
                {
                    (*at, *month_start) = (to.min(*at), to.min(*month_start));
                }
            });
        }
        self.rewind_metadata(to);
        let (pass, migration) = (&mut self.tables.compaction, &mut self.tables.migration);
        pass.change(&(), |pass| pass.at = pass.at.min(to));
        migration.change(&(), |it| it.raised_at = it.raised_at.min(to));
    }
}
