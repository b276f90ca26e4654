//! A hash index of numbered rows, which takes eight bytes for each.
//!
//! It is sharded, so that a resize moves thousands of entries instead of millions. It cannot be
//! iterated, so its order affects nothing. The hash is not collision resistant, so clients that may
//! write are trusted not to craft collisions.

use super::steps::count;
use alloc::vec::Vec;
use hashbrown::HashTable;

const SHARDS: usize = 1_024;
/// An entry has this many bits of the hash, so that a resize need not read the rows. The other 48 are
/// enough to number 100,000 rows a second for 89 years.
const TAG_BITS: u32 = u16::BITS;

#[derive(Debug, Default)]
pub(crate) struct NumberIndex {
    /// Empty until the first insertion.
    shards: Vec<HashTable<u64>>,
}

fn shard_of(hash: u64) -> usize {
    (hash >> 32) as usize % SHARDS
}

/// The part of a hash that its entry has.
fn tag(bits: u64) -> u64 {
    bits & ((1 << TAG_BITS) - 1)
}

/// The hash table uses the highest and the lowest bits.
fn spread(bits: u64) -> u64 {
    tag(bits) | tag(bits).rotate_right(TAG_BITS)
}

fn entry(hash: u64, number: u64) -> u64 {
    (number << TAG_BITS) | tag(hash)
}

impl NumberIndex {
    /// The rows that may have this hash, in no particular order.
    pub(crate) fn candidates(&self, hash: u64) -> impl Iterator<Item = u64> {
        count(1);
        let entries = self
            .shards
            .get(shard_of(hash))
            .map_or_default(|shard| shard.iter_hash(spread(hash)));
        entries
            .filter(move |entry| tag(**entry) == tag(hash))
            .map(|entry| entry >> TAG_BITS)
    }

    pub(crate) fn insert(&mut self, hash: u64, number: u64) {
        count(1);
        self.shards.resize_with(SHARDS, HashTable::new);
        self.shards[shard_of(hash)]
            .insert_unique(spread(hash), entry(hash, number), |entry| spread(*entry));
    }

    pub(crate) fn remove(&mut self, hash: u64, number: u64) {
        count(1);
        let Some(shard) = self.shards.get_mut(shard_of(hash)) else {
            return;
        };
        if let Ok(found) = shard.find_entry(spread(hash), |known| *known == entry(hash, number)) {
            found.remove();
        }
        if shard.is_empty() {
            *shard = HashTable::new();
        }
    }
}
