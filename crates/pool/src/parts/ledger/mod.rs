//! The ledger: what each quota and tenant has spent, whether or not a limit exists (S148–S155).
//!
//! A charge is recorded once, in the *book* of the quota that it names. A book's time is divided into
//! *segments*, usually local days, and each segment lists the quotas for which it counts. A parent's
//! total is thus a sum over books, and a change of parents copies nothing. A book has an *account* for
//! each tenant and two for the total, and an account has a *cell* for each segment in which it was used.
//!
//! | File | Job |
//! |---|---|
//! | `postings` | Adds charges and their corrections |
//! | `segments` | Opens and closes segments, and gives them to new ancestors |
//! | `budgets` | The count of a budget |
//! | `resets` | What resets have taken out of budgets |
//! | `reports` | The sums of a range |
//! | `metadata` | Credits, former calendars and gaps |
//! | `deferred` | What was charged under each usage ID |
//! | `compaction` | Merges old days into months, and drops old months |

mod budgets;
mod compaction;
mod deferred;
mod metadata;
mod postings;
mod reports;
mod resets;
mod segments;
mod tables;

use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;

use crate::collections::sorted::{SortedMap, SortedSet};
use crate::model::format::Features;
use crate::model::ledger::{AccountKey, Cells, Migration, Position, Segment, Sums};
use crate::model::time::Instant;
use crate::parts::ledger::tables::LedgerTables;

pub(crate) use budgets::Budget;
pub(crate) use reports::{BookReader, ReportEnd};
pub(crate) use resets::ResetTarget;

// Nominal sizes, on which replicas agree.
/// An account without its name and cells.
const ACCOUNT_BYTES: usize = 144;
/// A segment without its lists, and one name in them.
const SEGMENT_BYTES: usize = 192;
const NAME_BYTES: usize = 16;
/// A book, a reset, or the metadata of a quota or tenant without their items.
const ROW_BYTES: usize = 384;
/// A credit, former calendar, gap or adoption.
const ITEM_BYTES: usize = 160;

/// Invariants:
/// - A cell belongs to the last segment of its book whose sequence number is not greater.
/// - Within a book, a later segment has no earlier charge.
/// - No cell has charges from both before and after a reset that covers its account.
#[derive(Debug, Default)]
pub(crate) struct Ledger {
    tables: LedgerTables,
    index: Index,
    /// During a batch, what it adds to each total and segment.
    pending_totals: Option<Vec<(Position, u64, Sums)>>,
    /// Set in the copy of a dry run, where the windows alone count.
    pub(crate) is_absent: bool,
}

#[derive(Debug, Default, PartialEq, Eq)]
struct Index {
    books: SortedMap<Arc<str>, u32>,
    /// For each quota, the books with segments that count for it, and how many.
    members: SortedMap<Arc<str>, SortedMap<u32, u32>>,
    /// When an item of each row of metadata next expires.
    expiries: SortedSet<(Instant, metadata::Key)>,
    /// The hash of each credit's id, and that of its request.
    credit_ids: SortedMap<u64, u64>,
    credits: usize,
    deferred: deferred::DeferredIndex,
    /// The size of the accounts, segments, resets, metadata and usage IDs.
    bytes: usize,
}

fn account_bytes(key: &AccountKey, cells: &Cells) -> usize {
    ACCOUNT_BYTES + key.name.len() + cells.len()
}

impl Index {
    fn add_segment(&mut self, book: u32, segment: &Segment) {
        for quota in &segment.quotas {
            let books = self.members.entry(Arc::clone(quota)).or_default();
            *books.entry(book).or_default() += 1;
        }
        self.bytes += SEGMENT_BYTES + segment.quotas.len() * NAME_BYTES;
    }

    fn remove_segment(&mut self, book: u32, segment: &Segment) {
        for quota in &segment.quotas {
            let Some(books) = self.members.get_mut(quota) else {
                continue;
            };
            if let Some(count @ 2..) = books.remove(&book) {
                books.insert(book, count - 1);
            } else if books.is_empty() {
                self.members.remove(quota);
            }
        }
        self.bytes -= SEGMENT_BYTES + segment.quotas.len() * NAME_BYTES;
    }
}

impl Ledger {
    pub(crate) fn is_kept(&self, features: Features) -> bool {
        features.has_ledger() && !self.is_absent
    }

    /// What the ledger takes of the memory budget. The charge of a running attempt counts with its job.
    pub(crate) fn bytes(&self) -> u64 {
        (self.index.bytes + self.tables.books.len() * ROW_BYTES) as u64
    }

    pub(crate) fn account_count(&self) -> usize {
        self.tables.accounts.len()
    }

    pub(crate) fn book_of(&self, quota: &str) -> Option<u32> {
        self.index.books.get(quota).copied()
    }

    /// The first book from this number on, and its quota.
    pub(crate) fn book_from(&self, number: u32) -> Option<(u32, &Arc<str>)> {
        let (number, book) = self.tables.books.range(number..).next()?;
        Some((*number, &book.quota))
    }

    /// The books with spending that counts for a quota.
    pub(crate) fn members(&self, quota: &str) -> impl Iterator<Item = u32> + use<'_> {
        let books = self.index.members.get(quota).into_iter();
        books.flat_map(|books| books.iter().map(|(book, _)| *book))
    }

    pub(crate) fn migration(&self) -> Option<&Migration> {
        self.tables.migration.get(&())
    }

    pub(crate) fn set_migration(&mut self, migration: Option<Migration>) {
        match migration {
            Some(migration) => self.tables.migration.insert((), migration),
            None => drop(self.tables.migration.remove(&())),
        }
    }

    pub(crate) fn rebuild_indexes(&mut self) {
        self.index = self.derive_index();
    }

    fn derive_index(&self) -> Index {
        let mut index = Index::default();
        for (number, book) in self.tables.books.iter() {
            index.books.insert(Arc::clone(&book.quota), *number);
        }
        for ((book, _), segment) in self.tables.segments.iter() {
            index.add_segment(*book, segment);
        }
        for (key, cells) in self.tables.accounts.iter() {
            index.bytes += account_bytes(key, cells);
        }
        for (_, resets) in self.tables.resets.iter() {
            index.bytes += resets.len() * ROW_BYTES;
        }
        index.bytes += self.tables.reset_months.len() * ROW_BYTES;
        for (_, adoptions) in self.tables.adoptions.iter() {
            index.bytes += adoptions.len() * ITEM_BYTES;
        }
        for (key, metadata) in self.tables.metadata.iter() {
            index.add_metadata(key, metadata);
        }
        for (key, usage) in self.tables.deferred.iter() {
            index.toggle_usage(*key, usage, true);
        }
        index
    }

    pub(crate) fn check_invariants(&self) -> Result<(), String> {
        if self.derive_index() == self.index {
            Ok(())
        } else {
            Err("the ledger does not match its index".into())
        }
    }
}
