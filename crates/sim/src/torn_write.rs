//! Cuts the power during a write to the log, and lets the store's own repair decide what is left.
//!
//! The writes are encoded as in a real log file. Any of the sectors since the last sync may be missing
//! afterwards, in any order, and the file may end at any of them.

use crate::disk::Write;
use fermata_replica::format::log::StoredPayload;
use fermata_replica::store::log_file::{Record, SECTOR_BYTES, examine, highest_vote};
use raft_log::RaftLogAction;
use raft_log::codeq::Encode;
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

/// How many ways to tear one write [`check_repairs`] tries.
const TEARS: usize = 64;

fn encode(write: &Write, file: &mut Vec<u8>) {
    let action = match write {
        Write::Vote(vote) => RaftLogAction::SaveVote(vote.into()),
        Write::Append(entry) => {
            RaftLogAction::Append(entry.log_id.into(), StoredPayload(entry.payload.clone()))
        }
        Write::Truncate(last) => RaftLogAction::TruncateAfter(last.map(Into::into)),
        Write::Purge(upto) => RaftLogAction::PurgeUpto((*upto).into()),
        Write::Commit(id) => RaftLogAction::Commit((*id).into()),
    };
    push(&Record::Action(action), file);
}

fn push(record: &Record, file: &mut Vec<u8>) {
    if let Err(error) = record.encode(file) {
        panic!("cannot encode a log record: {error}");
    }
}

/// The writes of `unsynced` that a node finds after a restart. `synced` are those of the last sync.
/// Also returns whether the node truncates its log.
///
/// # Panics
/// The node would not start, or would lose a synced write.
pub(crate) fn survivors(
    synced: &[Write],
    unsynced: Vec<Write>,
    random: &mut StdRng,
) -> (Vec<Write>, bool) {
    let marker = Record::Checkpoint(Default::default());
    let mut file = Vec::new();
    // Earlier syncs, which vary the position in the first sector.
    for _ in 0..random.random_range(1..64) {
        push(&marker, &mut file);
    }
    synced.iter().for_each(|write| encode(write, &mut file));
    push(&marker, &mut file);
    let synced_bytes = file.len();
    let ends = Vec::from_iter(unsynced.iter().map(|write| {
        encode(write, &mut file);
        file.len()
    }));
    push(&marker, &mut file);
    tear(&mut file, synced_bytes, random);

    let damage = examine(&file);
    let length = damage.as_ref().map_or(file.len(), |it| it.offset);
    assert!(
        damage.as_ref().is_none_or(|it| it.is_torn),
        "a node refuses to start after a power cut: {damage:?}"
    );
    assert!(length >= synced_bytes, "the repair cuts a synced write");
    let kept = unsynced
        .into_iter()
        .zip(ends)
        .take_while(|(_, end)| *end <= length);
    let vote = highest_vote(&file[length..]).map(|vote| Write::Vote(vote.into()));
    let kept = kept.map(|(write, _)| write).chain(vote);
    (kept.collect(), damage.is_some())
}

/// Checks that a node would have started if the power had failed while it synced `writes`. A crash
/// seldom interrupts a write that spans sectors, so the real ones alone would test little.
pub(crate) fn check_repairs(writes: &[Write]) {
    let mut random = StdRng::seed_from_u64(writes.len() as u64);
    for _ in 0..TEARS {
        survivors(&[], writes.to_vec(), &mut random);
    }
}

fn tear(file: &mut Vec<u8>, synced_bytes: usize, random: &mut StdRng) {
    let sectors = synced_bytes / SECTOR_BYTES..file.len().div_ceil(SECTOR_BYTES);
    let start_of = |sector: usize| synced_bytes.max(sector * SECTOR_BYTES);
    if random.random_ratio(1, 4) {
        file.truncate(start_of(random.random_range(sectors.clone())));
    }
    for sector in sectors.filter(|_| random.random_ratio(1, 3)) {
        let end = file.len().min(start_of(sector + 1));
        if let Some(lost) = file.get_mut(start_of(sector)..end) {
            lost.fill(0);
        }
    }
}
