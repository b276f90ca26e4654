//! A hash index from job id to job number.
//!
//! Almost every command looks up an id, so lookups take constant time. The table is sharded, so
//! that a resize moves thousands of entries instead of millions.
//!
//! Never iterate over it: the order is unspecified. The hash is not collision resistant, so clients
//! that may launch jobs are trusted not to craft collisions.

use crate::collections::steps::count;
use crate::model::job::JobNumber;
use alloc::vec::Vec;
use hashbrown::HashTable;

/// Gives a few thousand ids per shard at a million jobs.
const SHARDS: usize = 256;

#[derive(Debug)]
pub(crate) struct JobIds {
    /// Pairs of id hash and job number.
    shards: Vec<HashTable<(u64, JobNumber)>>,
}

impl Default for JobIds {
    fn default() -> Self {
        let shards = (0..SHARDS).map(|_| HashTable::new()).collect();
        JobIds { shards }
    }
}

/// Uses the middle bits, because the hash table uses the highest and lowest.
fn shard_of(hash: u64) -> usize {
    (hash >> 32) as usize % SHARDS
}

impl JobIds {
    pub(crate) fn find(
        &self,
        hash: u64,
        predicate: impl Fn(JobNumber) -> bool,
    ) -> Option<JobNumber> {
        let same = |known: &(u64, JobNumber)| {
            count(1);
            known.0 == hash && predicate(known.1)
        };
        count(1);
        let shard = self.shards.get(shard_of(hash))?;
        shard.find(hash, same).map(|(_, number)| *number)
    }

    pub(crate) fn insert(&mut self, hash: u64, number: JobNumber) {
        count(1);
        if let Some(shard) = self.shards.get_mut(shard_of(hash)) {
            shard.insert_unique(hash, (hash, number), |(hash, _)| *hash);
        }
    }

    pub(crate) fn remove(&mut self, hash: u64, number: JobNumber) {
        count(1);
        let found = self.shards.get_mut(shard_of(hash)).and_then(|shard| {
            shard
                .find_entry(hash, |known| *known == (hash, number))
                .ok()
        });
        if let Some(found) = found {
            found.remove();
        }
    }
}
