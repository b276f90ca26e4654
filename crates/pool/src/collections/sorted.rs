//! Wrappers around `BTreeSet` and `BTreeMap` that count [`super::steps`].

use crate::collections::steps::{count, descend};
use alloc::collections::{BTreeMap, BTreeSet, btree_map, btree_set};
use core::borrow::Borrow;
use core::ops::RangeBounds;

/// An iterator that counts one step per item.
#[derive(Debug)]
pub(crate) struct Counted<I>(I);

impl<I: Iterator> Iterator for Counted<I> {
    type Item = I::Item;

    fn next(&mut self) -> Option<I::Item> {
        let next = self.0.next();
        count(usize::from(next.is_some()));
        next
    }
}

impl<I: DoubleEndedIterator> DoubleEndedIterator for Counted<I> {
    fn next_back(&mut self) -> Option<I::Item> {
        let next = self.0.next_back();
        count(usize::from(next.is_some()));
        next
    }
}

#[derive(Debug, PartialEq, Eq)]
pub(crate) struct SortedSet<T>(BTreeSet<T>);

impl<T> Default for SortedSet<T> {
    fn default() -> Self {
        SortedSet(BTreeSet::new())
    }
}

impl<T: Ord> SortedSet<T> {
    pub(crate) fn len(&self) -> usize {
        self.0.len()
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(crate) fn contains(&self, value: &T) -> bool {
        descend(self.0.len());
        self.0.contains(value)
    }

    pub(crate) fn first(&self) -> Option<&T> {
        descend(self.0.len());
        self.0.first()
    }

    pub(crate) fn last(&self) -> Option<&T> {
        descend(self.0.len());
        self.0.last()
    }

    pub(crate) fn pop_first(&mut self) -> Option<T> {
        descend(self.0.len());
        self.0.pop_first()
    }

    pub(crate) fn insert(&mut self, value: T) -> bool {
        descend(self.0.len());
        self.0.insert(value)
    }

    pub(crate) fn remove(&mut self, value: &T) -> bool {
        descend(self.0.len());
        self.0.remove(value)
    }

    pub(crate) fn toggle(&mut self, value: T, is_in: bool) {
        if is_in {
            self.insert(value);
        } else {
            self.remove(&value);
        }
    }

    pub(crate) fn iter(&self) -> Counted<btree_set::Iter<'_, T>> {
        descend(self.0.len());
        Counted(self.0.iter())
    }

    pub(crate) fn range(&self, values: impl RangeBounds<T>) -> Counted<btree_set::Range<'_, T>> {
        descend(self.0.len());
        Counted(self.0.range(values))
    }
}

impl<T: Ord> Extend<T> for SortedSet<T> {
    fn extend<I: IntoIterator<Item = T>>(&mut self, values: I) {
        for value in values {
            self.insert(value);
        }
    }
}

impl<T: Ord> FromIterator<T> for SortedSet<T> {
    fn from_iter<I: IntoIterator<Item = T>>(values: I) -> Self {
        SortedSet(values.into_iter().inspect(|_| count(1)).collect())
    }
}

#[derive(Debug, PartialEq, Eq)]
pub(crate) struct SortedMap<K, V>(BTreeMap<K, V>);

impl<K, V> Default for SortedMap<K, V> {
    fn default() -> Self {
        SortedMap(BTreeMap::new())
    }
}

impl<K: Ord, V> SortedMap<K, V> {
    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(crate) fn len(&self) -> usize {
        self.0.len()
    }

    pub(crate) fn clear(&mut self) {
        self.0.clear();
    }

    pub(crate) fn get<Q: Ord + ?Sized>(&self, key: &Q) -> Option<&V>
    where
        K: Borrow<Q>,
    {
        descend(self.0.len());
        self.0.get(key)
    }

    pub(crate) fn get_key_value<Q: Ord + ?Sized>(&self, key: &Q) -> Option<(&K, &V)>
    where
        K: Borrow<Q>,
    {
        descend(self.0.len());
        self.0.get_key_value(key)
    }

    pub(crate) fn get_mut<Q: Ord + ?Sized>(&mut self, key: &Q) -> Option<&mut V>
    where
        K: Borrow<Q>,
    {
        descend(self.0.len());
        self.0.get_mut(key)
    }

    pub(crate) fn insert(&mut self, key: K, value: V) -> Option<V> {
        descend(self.0.len());
        self.0.insert(key, value)
    }

    pub(crate) fn remove<Q: Ord + ?Sized>(&mut self, key: &Q) -> Option<V>
    where
        K: Borrow<Q>,
    {
        descend(self.0.len());
        self.0.remove(key)
    }

    pub(crate) fn entry(&mut self, key: K) -> btree_map::Entry<'_, K, V> {
        descend(self.0.len());
        self.0.entry(key)
    }

    pub(crate) fn iter(&self) -> Counted<btree_map::Iter<'_, K, V>> {
        descend(self.0.len());
        Counted(self.0.iter())
    }

    pub(crate) fn values(&self) -> Counted<btree_map::Values<'_, K, V>> {
        descend(self.0.len());
        Counted(self.0.values())
    }

    pub(crate) fn values_mut(&mut self) -> Counted<btree_map::ValuesMut<'_, K, V>> {
        descend(self.0.len());
        Counted(self.0.values_mut())
    }

    pub(crate) fn range<Q: Ord + ?Sized, R: RangeBounds<Q>>(
        &self,
        keys: R,
    ) -> Counted<btree_map::Range<'_, K, V>>
    where
        K: Borrow<Q>,
    {
        descend(self.0.len());
        Counted(self.0.range(keys))
    }
}

impl<K: Ord, V> Extend<(K, V)> for SortedMap<K, V> {
    fn extend<I: IntoIterator<Item = (K, V)>>(&mut self, rows: I) {
        for (key, value) in rows {
            self.insert(key, value);
        }
    }
}

/// A set of pairs serves as a timer queue: deadlines, each with the key that it belongs to.
impl<T: Ord + Copy, K: Ord + Copy> SortedSet<(T, K)> {
    pub(crate) fn next_deadline(&self) -> Option<T> {
        self.first().map(|(at, _)| *at)
    }

    /// The key of the earliest deadline, if that has been reached.
    pub(crate) fn first_due(&self, now: T) -> Option<K> {
        self.first()
            .filter(|(at, _)| *at <= now)
            .map(|(_, key)| *key)
    }

    /// Adds, moves or removes the deadline of a key.
    pub(crate) fn reschedule(&mut self, key: K, before: Option<T>, after: Option<T>) {
        if before != after {
            if let Some(at) = before {
                self.remove(&(at, key));
            }
            self.extend(after.map(|at| (at, key)));
        }
    }
}
