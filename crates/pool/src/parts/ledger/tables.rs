//! The stored rows of this part, which `schema/rows.rs` describes. Everything else is derived from them.

use alloc::borrow::Cow;
use alloc::sync::Arc;
use alloc::vec::Vec;

use crate::collections::table::Table;
use crate::model::job::JobNumber;
use crate::model::ledger::{
    AccountKey, Adoption, AttemptCharge, Book, Cells, Compaction, DeferredUsage, Metadata,
    Migration, MonthStarts, Reset, Segment, UsageKey,
};
use crate::parts::ledger::Ledger;
use crate::schema::tables::tables;

tables! {
    struct LedgerTables of Ledger {}

    books: Table<u32, Book> as Book(number, book),
        write |number, row| (*number, Cow::Borrowed(row)),
        read (number, book.into_owned());

    segments: Table<(u32, u64), Segment> as Segment(key, segment),
        write |key, row| (*key, Cow::Borrowed(row)),
        read (key, segment.into_owned());

    accounts: Table<AccountKey, Cells> as Account(key, cells),
        write |key, row| (key.clone(), Cow::Borrowed(row)),
        read (key, cells.into_owned());

    resets: Table<AccountKey, Vec<Reset>> as Resets(key, resets),
        write |key, row| (key.clone(), row.clone()),
        read (key, resets);

    charges: Table<JobNumber, AttemptCharge> as AttemptCharge(job, charge),
        write |job, row| (*job, Cow::Borrowed(row)),
        read (job, charge.into_owned());

    metadata: Table<(Arc<str>, Arc<str>), Metadata> as Metadata(key, metadata),
        write |key, row| (key.clone(), Cow::Borrowed(row)),
        read (key, metadata.into_owned());

    compaction: Table<(), Compaction> as Compaction(pass),
        write |(), pass| (pass.clone()),
        read ((), pass);

    migration: Table<(), Migration> as LedgerMigration(progress),
        write |(), progress| (progress.clone()),
        read ((), progress);

    deferred: Table<UsageKey, DeferredUsage> as DeferredUsage(key, usage),
        write |key, row| (*key, Cow::Borrowed(row)),
        read (key, usage.into_owned());

    adoptions: Table<(u32, u64), Vec<Adoption>> as Adoptions(segment, adoptions),
        write |segment, row| (*segment, row.clone()),
        read (segment, adoptions);

    reset_months: Table<(u32, u64), MonthStarts> as ResetMonths(reset, starts),
        write |reset, row| (*reset, row.clone()),
        read (reset, starts);
}
