//! An ordered table with an incremental digest and copy-on-write scans.
//!
//! A snapshot must see one point in time without blocking writes. Starting a scan (a *walk*) copies
//! nothing. Instead, the first write to a row that the scan has not reached saves the original.
//! Extra memory is thus proportional to the writes during the scan. Only one scan can run at a
//! time.
//!
//! Box large rows, except in a [`PagedTable`]: a `BTreeMap` that grows at its end leaves its nodes
//! half empty.

use crate::collections::digest::hash_of;
use crate::collections::paged::PagedMap;
use crate::collections::row_store::{RowStore, inclusive};
use crate::collections::steps::{count, descend};
use alloc::collections::BTreeMap;
use alloc::vec::Vec;
use core::borrow::Borrow;
use core::ops::{Bound, RangeBounds};
use serde::Serialize;

/// A table whose keys are sequence numbers.
pub(crate) type PagedTable<K, V> = Table<K, V, PagedMap<HashedRow<V>>>;

#[derive(Debug)]
pub(crate) struct Table<K, V, S = BTreeMap<K, HashedRow<V>>> {
    rows: S,
    digest: u64,
    /// Keys changed since the last seal.
    changed: Vec<K>,
    walk: Option<Walk<K, V>>,
}

/// A row and its hash, which is [`UNHASHED`] after a change.
#[derive(Debug)]
pub(crate) struct HashedRow<V> {
    row: V,
    hash: u64,
}

/// Marks a changed row. No real hash has this value.
const UNHASHED: u64 = 0;

fn row_hash(key: &impl Serialize, row: &impl Serialize) -> u64 {
    hash_of(&(key, row)).max(UNHASHED + 1)
}

#[derive(Debug)]
struct Walk<K, V> {
    /// The last key scanned.
    reached: Option<K>,
    /// The greatest key when the scan began. Later keys are excluded.
    last: K,
    /// The originals of changed rows not yet scanned. `None` means that the row did not exist.
    before: BTreeMap<K, Option<V>>,
}

impl<K, V, S: Default> Default for Table<K, V, S> {
    fn default() -> Self {
        Table {
            rows: S::default(),
            digest: 0,
            changed: Vec::new(),
            walk: None,
        }
    }
}

impl<K: Ord, V> Table<K, V> {
    /// Like `get`, without an owned key.
    pub(crate) fn find<Q: Ord + ?Sized>(&self, key: &Q) -> Option<&V>
    where
        K: Borrow<Q>,
    {
        descend(self.rows.len());
        self.rows.get(key).map(|hashed| &hashed.row)
    }

    pub(crate) fn iter(&self) -> impl DoubleEndedIterator<Item = (&K, &V)> {
        descend(self.rows.len());
        self.rows.iter().map(|(key, hashed)| {
            count(1);
            (key, &hashed.row)
        })
    }

    pub(crate) fn range(
        &self,
        keys: impl RangeBounds<K>,
    ) -> impl DoubleEndedIterator<Item = (&K, &V)> {
        descend(self.rows.len());
        self.rows.range(keys).map(|(key, hashed)| {
            count(1);
            (key, &hashed.row)
        })
    }
}

impl<K: Copy + From<u64> + Into<u64>, V> PagedTable<K, V> {
    /// The key after the greatest one in use.
    pub(crate) fn next_key(&self) -> K {
        K::from(self.rows.last_key().map_or(0, |last| last + 1))
    }

    pub(crate) fn iter(&self) -> impl DoubleEndedIterator<Item = (K, &V)> {
        self.range(..)
    }

    pub(crate) fn range(
        &self,
        keys: impl RangeBounds<K>,
    ) -> impl DoubleEndedIterator<Item = (K, &V)> {
        let rows = inclusive(&keys).map(|keys| self.rows.range(keys));
        let rows = rows.into_iter().flatten();
        rows.map(|(key, hashed)| (K::from(key), &hashed.row))
    }
}

impl<K, V, S> Table<K, V, S>
where
    K: Ord + Clone + Serialize,
    V: Clone + Serialize,
    S: RowStore<K, HashedRow<V>>,
{
    pub(crate) fn get(&self, key: &K) -> Option<&V> {
        self.rows.get(key).map(|hashed| &hashed.row)
    }

    pub(crate) fn for_each(&self, mut visit: impl FnMut(&K, &V)) {
        for (key, hashed) in self.rows.scan((Bound::Unbounded, Bound::Unbounded)) {
            visit(key.borrow(), &hashed.row);
        }
    }

    pub(crate) fn len(&self) -> usize {
        self.rows.len()
    }

    /// The wrapping sum of the rows' hashes, as of the last [`Table::seal`].
    pub(crate) fn digest(&self) -> u64 {
        debug_assert!(
            self.changed.is_empty(),
            "the digest was read before the table was sealed"
        );
        self.digest
    }

    /// Updates the digest, hashing each changed row once.
    pub(crate) fn seal(&mut self) {
        for key in self.changed.drain(..) {
            let Some(hashed) = self.rows.get_mut(&key) else {
                continue;
            };
            if hashed.hash == UNHASHED {
                hashed.hash = row_hash(&key, &hashed.row);
                self.digest = self.digest.wrapping_add(hashed.hash);
            }
        }
    }

    pub(crate) fn insert(&mut self, key: K, row: V) {
        self.save_original(&key);
        self.changed.push(key.clone());
        let hashed = HashedRow {
            row,
            hash: UNHASHED,
        };
        if let Some(old) = self.rows.insert(key, hashed) {
            self.digest = self.digest.wrapping_sub(old.hash);
        }
    }

    pub(crate) fn remove(&mut self, key: &K) -> Option<V> {
        self.save_original(key);
        let old = self.rows.remove(key)?;
        self.digest = self.digest.wrapping_sub(old.hash);
        Some(old.row)
    }

    /// Updates a row in place. Returns the closure's result, or `None` if the row is missing.
    pub(crate) fn change<R>(&mut self, key: &K, change: impl FnOnce(&mut V) -> R) -> Option<R> {
        self.save_original(key);
        let hashed = self.rows.get_mut(key)?;
        if hashed.hash != UNHASHED {
            self.digest = self.digest.wrapping_sub(hashed.hash);
            hashed.hash = UNHASHED;
            self.changed.push(key.clone());
        }
        Some(change(&mut hashed.row))
    }

    /// Like [`Table::change`], but hashes the row at once. For a small row that an entry rarely changes
    /// twice, that is cheaper than finding it again.
    pub(crate) fn change_and_seal<R>(
        &mut self,
        key: &K,
        change: impl FnOnce(&mut V) -> R,
    ) -> Option<R> {
        self.save_original(key);
        let hashed = self.rows.get_mut(key)?;
        let result = change(&mut hashed.row);
        let before = core::mem::replace(&mut hashed.hash, row_hash(key, &hashed.row));
        self.digest = self.digest.wrapping_sub(before).wrapping_add(hashed.hash);
        Some(result)
    }

    fn save_original(&mut self, key: &K) {
        let Some(walk) = &mut self.walk else { return };
        let ahead = walk.reached.as_ref().is_none_or(|reached| key > reached) && *key <= walk.last;
        if ahead && !walk.before.contains_key(key) {
            descend(walk.before.len());
            let row = self.rows.get(key).map(|hashed| hashed.row.clone());
            walk.before.insert(key.clone(), row);
        }
    }

    /// Starts a point-in-time scan.
    pub(crate) fn begin_walk(&mut self) {
        let mut rows = self.rows.scan((Bound::Unbounded, Bound::Unbounded));
        self.walk = rows.next_back().map(|(last, _)| Walk {
            reached: None,
            last: K::clone(last.borrow()),
            before: BTreeMap::new(),
        });
    }

    /// Scans up to `rows_max` more keys, and emits the rows that existed when the scan began.
    /// Returns the number scanned, which is below `rows_max` at the end.
    pub(crate) fn walk(&mut self, rows_max: usize, mut emit: impl FnMut(&K, &V)) -> usize {
        let Some(walk) = &mut self.walk else { return 0 };
        let mut passed = 0;
        while passed < rows_max {
            let from = match &walk.reached {
                Some(reached) if *reached >= walk.last => break,
                Some(reached) => Bound::Excluded(reached.clone()),
                None => Bound::Unbounded,
            };
            // Emit live rows up to the next saved original, then the original.
            let kept = walk.before.pop_first();
            let until = match &kept {
                Some((key, _)) => Bound::Excluded(key),
                None => Bound::Included(&walk.last),
            };
            let live = self.rows.scan((from.as_ref(), until));
            for (key, hashed) in live.take(rows_max - passed) {
                let key: &K = key.borrow();
                emit(key, &hashed.row);
                passed += 1;
                walk.reached = Some(key.clone());
            }
            let Some((key, before)) = kept else { break };
            if passed == rows_max {
                walk.before.insert(key, before);
                break;
            }
            if let Some(row) = &before {
                emit(&key, row);
            }
            passed += 1;
            walk.reached = Some(key);
        }
        if passed < rows_max {
            self.walk = None;
        }
        passed
    }

    /// Cancels the current scan, if any.
    pub(crate) fn end_walk(&mut self) {
        self.walk = None;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn rows(table: &mut Table<u32, u32>, rows_max: usize) -> Vec<(u32, u32)> {
        let mut seen = Vec::new();
        table.walk(rows_max, |key, row| seen.push((*key, *row)));
        seen
    }

    #[test]
    fn scan_is_point_in_time() {
        let mut table: Table<u32, u32> = Table::default();
        for key in [1, 3, 5, 7] {
            table.insert(key, key * 10);
        }
        table.begin_walk();
        assert_eq!(rows(&mut table, 1), [(1, 10)]);
        table.change(&1, |row| *row = 11);
        table.change(&5, |row| *row = 51);
        table.change(&5, |row| *row = 52);
        table.insert(2, 20);
        table.insert(9, 90);
        table.remove(&7);
        table.insert(7, 71);
        // The row inserted during the scan is counted but not emitted.
        assert_eq!(rows(&mut table, 3), [(3, 30), (5, 50)]);
        table.remove(&3);
        assert_eq!(rows(&mut table, 9), [(7, 70)]);
        assert_eq!(rows(&mut table, 9), []);
        assert_eq!(
            table.iter().map(|(key, _)| *key).collect::<Vec<_>>(),
            [1, 2, 5, 7, 9]
        );
    }

    #[test]
    fn scan_does_not_copy_scanned_rows() {
        let mut table: Table<u32, u32> = Table::default();
        (0..100).for_each(|key| table.insert(key, 0));
        table.begin_walk();
        assert_eq!(rows(&mut table, 50).len(), 50);
        (0..50).for_each(|key| table.insert(key, 1));
        assert!(
            table
                .walk
                .as_ref()
                .is_some_and(|walk| walk.before.is_empty())
        );
        assert_eq!(rows(&mut table, 60).len(), 50);
        assert!(table.walk.is_none());
    }

    #[test]
    fn scan_steps_stay_bounded_after_inserts() {
        let mut table: Table<u32, u32> = Table::default();
        table.insert(0, 0);
        table.insert(10_000, 1);
        table.begin_walk();
        (1..20_000).for_each(|key| table.insert(key, 2));
        let kept = table.walk.as_ref().map_or(0, |walk| walk.before.len());
        assert_eq!(kept, 10_000, "what comes after the last row is not kept");
        let (mut seen, mut steps) = (Vec::new(), 0);
        while table.walk(100, |key, row| seen.push((*key, *row))) == 100 {
            steps += 1;
        }
        assert_eq!(seen, [(0, 0), (10_000, 1)]);
        assert_eq!(steps, 100);
    }

    #[test]
    fn digest_depends_only_on_current_rows() {
        let mut one: Table<u32, u32> = Table::default();
        let mut two: Table<u32, u32> = Table::default();
        for key in 0..50 {
            one.insert(key, key);
            two.insert(49 - key, 0);
        }
        for key in 0..50 {
            two.change(&key, |row| *row = key);
        }
        two.insert(99, 1);
        one.seal();
        two.seal();
        assert_ne!(one.digest(), two.digest());
        two.change(&7, |row| *row = 8);
        two.remove(&99);
        two.insert(7, 7);
        two.seal();
        assert_eq!(one.digest(), two.digest());
    }
}
