//! The maps that can hold a table's rows: a B-tree for any key, or pages for sequence numbers.

use crate::collections::paged::PagedMap;
use crate::collections::steps::descend;
use alloc::collections::BTreeMap;
use core::borrow::Borrow;
use core::ops::{Bound, RangeBounds, RangeInclusive};

/// An ordered map that counts its [`super::steps`].
pub(crate) trait RowStore<K, V>: Default {
    fn len(&self) -> usize;
    fn get(&self, key: &K) -> Option<&V>;
    fn get_mut(&mut self, key: &K) -> Option<&mut V>;
    fn insert(&mut self, key: K, value: V) -> Option<V>;
    fn remove(&mut self, key: &K) -> Option<V>;
    fn scan<'a>(
        &'a self,
        keys: (Bound<&K>, Bound<&K>),
    ) -> impl DoubleEndedIterator<Item = (impl Borrow<K>, &'a V)>
    where
        V: 'a;
}

impl<K: Ord, V> RowStore<K, V> for BTreeMap<K, V> {
    fn len(&self) -> usize {
        BTreeMap::len(self)
    }

    fn get(&self, key: &K) -> Option<&V> {
        descend(BTreeMap::len(self));
        BTreeMap::get(self, key)
    }

    fn get_mut(&mut self, key: &K) -> Option<&mut V> {
        descend(BTreeMap::len(self));
        BTreeMap::get_mut(self, key)
    }

    fn insert(&mut self, key: K, value: V) -> Option<V> {
        descend(BTreeMap::len(self));
        BTreeMap::insert(self, key, value)
    }

    fn remove(&mut self, key: &K) -> Option<V> {
        descend(BTreeMap::len(self));
        BTreeMap::remove(self, key)
    }

    fn scan<'a>(
        &'a self,
        keys: (Bound<&K>, Bound<&K>),
    ) -> impl DoubleEndedIterator<Item = (impl Borrow<K>, &'a V)>
    where
        V: 'a,
    {
        self.range::<K, _>(keys)
    }
}

impl<K: Copy + From<u64> + Into<u64>, V> RowStore<K, V> for PagedMap<V> {
    fn len(&self) -> usize {
        PagedMap::len(self)
    }

    fn get(&self, key: &K) -> Option<&V> {
        PagedMap::get(self, (*key).into())
    }

    fn get_mut(&mut self, key: &K) -> Option<&mut V> {
        PagedMap::get_mut(self, (*key).into())
    }

    fn insert(&mut self, key: K, value: V) -> Option<V> {
        PagedMap::insert(self, key.into(), value)
    }

    fn remove(&mut self, key: &K) -> Option<V> {
        PagedMap::remove(self, (*key).into())
    }

    fn scan<'a>(
        &'a self,
        keys: (Bound<&K>, Bound<&K>),
    ) -> impl DoubleEndedIterator<Item = (impl Borrow<K>, &'a V)>
    where
        V: 'a,
    {
        let rows = inclusive::<K>(&keys).map(|keys| self.range(keys));
        let rows = rows.into_iter().flatten();
        rows.map(|(key, value)| (K::from(key), value))
    }
}

/// Returns `None` if a bound excludes every number.
pub(super) fn inclusive<K: Copy + Into<u64>>(
    keys: &impl RangeBounds<K>,
) -> Option<RangeInclusive<u64>> {
    let first = match keys.start_bound() {
        Bound::Included(key) => (*key).into(),
        Bound::Excluded(key) => (*key).into().checked_add(1)?,
        Bound::Unbounded => 0,
    };
    let last = match keys.end_bound() {
        Bound::Included(key) => (*key).into(),
        Bound::Excluded(key) => (*key).into().checked_sub(1)?,
        Bound::Unbounded => u64::MAX,
    };
    Some(first..=last)
}
