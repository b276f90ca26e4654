//! A map for keys that are allocated in sequence.
//!
//! Consecutive keys share a page, which stores its values inline and without gaps. A lookup takes
//! constant time, and a value needs no allocation or key of its own.

use crate::collections::sorted::SortedSet;
use crate::collections::steps::count;
use alloc::vec::Vec;
use core::ops::RangeInclusive;
use hashbrown::HashTable;

/// A full page of jobs fits an 8 KiB allocation. At most 64, the width of [`Page::present`].
const PAGE_KEYS: u64 = 56;

#[derive(Debug)]
pub(crate) struct PagedMap<V> {
    /// The non-empty pages. Never iterated, because its order is unspecified.
    pages: HashTable<Page<V>>,
    /// The numbers of those pages.
    order: SortedSet<u64>,
    len: usize,
}

#[derive(Debug)]
struct Page<V> {
    number: u64,
    /// One bit per key.
    present: u64,
    /// The values of the present keys, in key order.
    values: Vec<V>,
}

impl<V> Default for PagedMap<V> {
    fn default() -> Self {
        PagedMap {
            pages: HashTable::new(),
            order: SortedSet::default(),
            len: 0,
        }
    }
}

/// Fibonacci hashing, which spreads consecutive numbers.
fn hash(page: u64) -> u64 {
    page.wrapping_mul(0x9e37_79b9_7f4a_7c15)
}

fn bit(key: u64) -> u64 {
    1 << (key % PAGE_KEYS)
}

impl<V> Page<V> {
    /// The index of the key's value, or the index at which to insert it.
    fn search(&self, key: u64) -> Result<usize, usize> {
        let index = (self.present & (bit(key) - 1)).count_ones() as usize;
        match self.present & bit(key) {
            0 => Err(index),
            _ => Ok(index),
        }
    }

    fn iter(&self) -> impl DoubleEndedIterator<Item = (u64, &V)> {
        let first = self.number * PAGE_KEYS;
        let keys = first..=first.saturating_add(PAGE_KEYS - 1);
        keys.filter_map(|key| Some((key, self.values.get(self.search(key).ok()?)?)))
    }
}

impl<V> PagedMap<V> {
    pub(crate) fn len(&self) -> usize {
        self.len
    }

    pub(crate) fn last_key(&self) -> Option<u64> {
        let page = self.page(*self.order.last()?)?;
        Some(page.number * PAGE_KEYS + u64::from(page.present.checked_ilog2()?))
    }

    fn page(&self, number: u64) -> Option<&Page<V>> {
        count(1);
        self.pages.find(hash(number), |page| page.number == number)
    }

    pub(crate) fn get(&self, key: u64) -> Option<&V> {
        // Most of the optional rows of jobs are unused.
        if self.len == 0 {
            return None;
        }
        let page = self.page(key / PAGE_KEYS)?;
        page.values.get(page.search(key).ok()?)
    }

    fn page_mut(&mut self, number: u64) -> Option<&mut Page<V>> {
        count(1);
        self.pages
            .find_mut(hash(number), |page| page.number == number)
    }

    pub(crate) fn get_mut(&mut self, key: u64) -> Option<&mut V> {
        let page = self.page_mut(key / PAGE_KEYS)?;
        let index = page.search(key).ok()?;
        page.values.get_mut(index)
    }

    fn add_page(&mut self, number: u64) -> &mut Page<V> {
        // Keys mostly ascend, so the last page will not fill up any further.
        let last = self.order.last().copied();
        if let Some(last) = last.and_then(|last| self.page_mut(last)) {
            last.values.shrink_to_fit();
        }
        self.order.insert(number);
        let page = Page {
            number,
            present: 0,
            values: Vec::new(),
        };
        let entry = self
            .pages
            .insert_unique(hash(number), page, |it| hash(it.number));
        entry.into_mut()
    }

    /// Returns the value that the key had before.
    pub(crate) fn insert(&mut self, key: u64, value: V) -> Option<V> {
        let number = key / PAGE_KEYS;
        let page = match self.page_mut(number) {
            Some(page) => page,
            None => self.add_page(number),
        };
        let index = match page.search(key) {
            Ok(index) => return Some(core::mem::replace(&mut page.values[index], value)),
            Err(index) => index,
        };
        let len = page.values.len();
        if len == page.values.capacity() {
            // Grows fast, since most pages fill up, but never beyond a full page.
            let capacity = (len * 8).clamp(1, PAGE_KEYS as usize);
            page.values.reserve_exact(capacity - len);
        }
        page.values.insert(index, value);
        page.present |= bit(key);
        self.len += 1;
        None
    }

    pub(crate) fn remove(&mut self, key: u64) -> Option<V> {
        count(1);
        let number = key / PAGE_KEYS;
        let entry = self
            .pages
            .find_entry(hash(number), |it| it.number == number);
        let mut entry = entry.ok()?;
        let page = entry.get_mut();
        let value = page.values.remove(page.search(key).ok()?);
        page.present &= !bit(key);
        self.len -= 1;
        if page.values.is_empty() {
            entry.remove();
            self.order.remove(&number);
        } else if page.values.len() * 2 <= page.values.capacity() {
            // A few long-lived rows must not keep a whole page allocated.
            page.values.shrink_to_fit();
        }
        Some(value)
    }

    /// The entries with these keys, in key order.
    pub(crate) fn range(
        &self,
        keys: RangeInclusive<u64>,
    ) -> impl DoubleEndedIterator<Item = (u64, &V)> {
        let numbers = keys.start() / PAGE_KEYS..=keys.end() / PAGE_KEYS;
        let numbers = (!keys.is_empty()).then(|| self.order.range(numbers));
        let pages = numbers.into_iter().flatten();
        pages
            .filter_map(|number| self.page(*number))
            .flat_map(Page::iter)
            .filter(move |(key, _)| keys.contains(key))
            .inspect(|_| count(1))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::collections::digest::hash_of;
    use alloc::collections::BTreeMap;

    #[test]
    fn agrees_with_a_tree_under_random_changes() {
        for first in [0, 1_000_003, u64::MAX - 299] {
            let (mut paged, mut tree) = (PagedMap::default(), BTreeMap::new());
            for step in 0..20_000_u64 {
                let random = |salt: u8, below: u64| hash_of(&(step, salt)) % below;
                let key = first + random(0, 300);
                // Alternates between filling and emptying the map.
                if (random(1, 10) == 0) == (step / 2_000 % 2 == 0) {
                    assert_eq!(paged.remove(key), tree.remove(&key));
                } else {
                    assert_eq!(paged.insert(key, step), tree.insert(key, step));
                }
                let other = first + random(2, 300);
                assert_eq!(paged.get(other), tree.get(&other));
                assert_eq!(paged.get_mut(other), tree.get_mut(&other));
                assert_eq!(paged.len(), tree.len());
                let keys = key..=other;
                let expected = tree.iter().map(|(key, value)| (*key, value));
                let expected = expected.filter(|(key, _)| keys.contains(key));
                assert!(paged.range(keys.clone()).eq(expected.clone()));
                assert!(paged.range(keys.clone()).rev().eq(expected.rev()));
            }
        }
    }

    fn capacity(map: &PagedMap<u64>) -> usize {
        map.pages.iter().map(|page| page.values.capacity()).sum()
    }

    #[test]
    fn sparse_keys_leave_room_only_in_the_last_page() {
        let mut map = PagedMap::default();
        for key in (0..100 * PAGE_KEYS).step_by(6) {
            map.insert(key, key);
        }
        assert!(capacity(&map) < map.len() + PAGE_KEYS as usize);
    }

    #[test]
    fn removals_free_memory() {
        let mut map = PagedMap::default();
        let keys = 0..100 * PAGE_KEYS;
        for key in keys.clone() {
            map.insert(key, key);
        }
        assert_eq!(capacity(&map), map.len());
        for key in keys.filter(|key| key % 100 != 0) {
            map.remove(key);
        }
        assert_eq!((map.len(), capacity(&map)), (56, 56));
        assert_eq!((map.pages.len(), map.order.len()), (56, 56));
    }
}
