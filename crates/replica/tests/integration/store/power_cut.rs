//! A power cut may zero any sectors of the last write. Zeros anywhere else are damage.

use super::snapshots::{apply, build};
use super::{OWNER, append, copy_directory, entries, id, open, run, save_vote, wal_file};
use fermata_pool::command::{Command, Entry, Term};
use fermata_pool::time::Stamp;
use fermata_replica::ReplicaError;
use fermata_replica::backup::recover;
use fermata_replica::raft::{LogEntry, Proposal, Vote};
use fermata_replica::store::log::CHUNK_BYTES;
use fermata_replica::store::log_file::{SECTOR_BYTES, examine};
use fermata_replica::store::{LogStore, Store, inspect};
use openraft::EntryPayload;
use openraft::entry::RaftEntry;
use openraft::storage::{RaftLogReader, RaftLogStorage};
use std::fs;
use std::ops::Range;
use std::path::{Path, PathBuf};
use tempfile::TempDir;

fn large_entry(index: u64, bytes: usize) -> LogEntry {
    let job = "x".repeat(bytes).into();
    let entry = Entry {
        term: Term(1),
        stamp: Stamp::default(),
        commands: vec![Command::Cancel { job }],
    };
    let payload = EntryPayload::Normal(Proposal::new(entry).unwrap());
    LogEntry::new(id(1, index), payload)
}

/// A log of one file, and where each of its writes ends.
struct Written {
    directory: TempDir,
    bytes: Vec<u8>,
    ends: Vec<usize>,
}

impl Written {
    fn new(writes: &[&dyn Fn(&mut LogStore)]) -> Self {
        let directory = TempDir::new().unwrap();
        let (mut log, mut ends) = (open(directory.path()).log, Vec::new());
        for write in writes {
            write(&mut log);
            ends.push(fs::read(wal_file(directory.path())).unwrap().len());
        }
        drop(log);
        let bytes = fs::read(wal_file(directory.path())).unwrap();
        Self {
            directory,
            bytes,
            ends,
        }
    }

    /// Three writes of one entry each, which spans a few sectors.
    fn of_three_entries() -> Self {
        let write = |index| move |log: &mut LogStore| append(log, vec![large_entry(index, 1_800)]);
        Self::new(&[&write(0), &write(1), &write(2)])
    }

    fn zeroed(&self, ranges: impl IntoIterator<Item = Range<usize>>) -> (TempDir, Vec<u8>) {
        let mut bytes = self.bytes.clone();
        for range in ranges {
            bytes[range].fill(0);
        }
        let copy = TempDir::new().unwrap();
        copy_directory(self.directory.path(), copy.path());
        fs::write(wal_file(copy.path()), &bytes).unwrap();
        (copy, bytes)
    }
}

/// The parts of `write` in each sector.
fn sectors(write: Range<usize>) -> Vec<Range<usize>> {
    let numbers = write.start / SECTOR_BYTES..write.end.div_ceil(SECTOR_BYTES);
    let part = |it| write.start.max(it * SECTOR_BYTES)..write.end.min((it + 1) * SECTOR_BYTES);
    numbers.map(part).collect()
}

fn log_files(directory: &Path) -> Vec<PathBuf> {
    let files = fs::read_dir(directory)
        .unwrap()
        .map(|it| it.unwrap().path());
    let mut files = Vec::from_iter(files.filter(|it| it.extension() == Some("wal".as_ref())));
    files.sort();
    files
}

#[test]
fn any_lost_sectors_of_the_last_write_are_repaired_and_kept() {
    let written = Written::of_three_entries();
    let last = sectors(written.ends[1]..written.ends[2]);
    assert!(last.len() >= 4);
    for lost in 1..1_u32 << last.len() {
        let ranges = last
            .iter()
            .enumerate()
            .filter(|(at, _)| lost >> at & 1 == 1);
        let (copy, bytes) = written.zeroed(ranges.map(|(_, range)| range.clone()));
        let mut log = open(copy.path()).log;
        let found = entries(&mut log);
        assert!(
            found.starts_with(&[large_entry(0, 1_800), large_entry(1, 1_800)]),
            "{lost:b}"
        );
        let [left, cut] = [wal_file(copy.path()), copy.path().join("log/torn-tail")]
            .map(|file| fs::read(file).unwrap());
        assert_eq!([left, cut].concat(), bytes, "{lost:b}");

        append(&mut log, vec![large_entry(found.len() as u64, 1)]);
        drop(log);
        assert_eq!(entries(&mut open(copy.path()).log).len(), found.len() + 1);
    }
}

#[test]
fn zeros_in_a_synced_write_are_rejected() {
    let written = Written::of_three_entries();
    // The marker of the second write must survive, since it is the only proof.
    let marker = written.ends[1] - SECTOR_BYTES;
    for sector in sectors(SECTOR_BYTES..marker - marker % SECTOR_BYTES) {
        let (copy, bytes) = written.zeroed([sector.clone()]);
        let error = Store::open(copy.path(), OWNER).unwrap_err();
        assert!(error.to_string().contains("fermata recover"), "{error}");
        let is_named =
            matches!(&error, ReplicaError::Damaged { file, .. } if *file == wal_file(copy.path()));
        assert!(is_named, "{sector:?}: {error}");
        assert_eq!(fs::read(wal_file(copy.path())).unwrap(), bytes);
    }
}

#[test]
fn zeros_amid_the_records_of_a_released_log_are_rejected() {
    let fixture = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/fixtures/release-0.5.0/data");
    let bytes = fs::read(wal_file(&fixture)).unwrap();
    assert!(examine(&bytes).is_none());
    let is_torn = |zeroed: Range<usize>| {
        let mut bytes = bytes.clone();
        bytes[zeroed].fill(0);
        examine(&bytes).unwrap().is_torn
    };
    assert!(!is_torn(4_096..8_192));
    assert!(is_torn(bytes.len() / 4_096 * 4_096..bytes.len()));
}

#[test]
fn repair_does_not_lower_the_vote() {
    let vote = Vote::new(7, 2);
    let written = Written::new(&[
        &|log| save_vote(log, Vote::new(1, 1)),
        &|log| append(log, vec![large_entry(0, 1_800)]),
        &|log| save_vote(log, vote),
    ]);
    // One write with the entry and the vote, of which the entry's first sector is lost.
    let marker_bytes = written.ends[2] - written.ends[1] - 30;
    let (copy, mut bytes) = written.zeroed(std::iter::once(written.ends[0]..SECTOR_BYTES));
    bytes.drain(written.ends[1] - marker_bytes..written.ends[1]);
    fs::write(wal_file(copy.path()), bytes).unwrap();
    for _ in 0..2 {
        let mut log = open(copy.path()).log;
        assert_eq!(entries(&mut log), []);
        assert_eq!(run(log.read_vote()).unwrap(), Some(vote));
    }
}

/// A log whose second file has just the last of its entries. Returns their number.
fn write_two_files(directory: &Path) -> u64 {
    let mut log = open(directory).log;
    let count = (CHUNK_BYTES >> 19) as u64 + 1;
    for index in 0..count {
        append(&mut log, vec![large_entry(index, 1 << 19)]);
    }
    assert_eq!(log_files(&directory.join("log")).len(), 2);
    count
}

#[test]
fn purged_file_that_a_crash_left_behind_is_not_reported_as_torn() {
    let (directory, scratch) = (TempDir::new().unwrap(), TempDir::new().unwrap());
    let last = write_two_files(directory.path()) - 1;
    let first = log_files(&directory.path().join("log")).remove(0);
    let bytes = fs::read(&first).unwrap();
    let mut store = open(directory.path());
    apply(&mut store.machine, entries(&mut store.log));
    build(&mut store.machine);
    run(store.log.purge(id(1, last))).unwrap();
    run(store.log.flush()).unwrap();
    drop(store);
    fs::write(&first, bytes).unwrap();
    let (found, ()) = run(inspect(directory.path(), scratch.path(), |_| ())).unwrap();
    assert_eq!((found.log.files, found.log.torn_bytes), (2, 0));
}

fn zero(file: &Path, range: impl FnOnce(usize) -> Range<usize>) -> Vec<u8> {
    let mut bytes = fs::read(file).unwrap();
    let range = range(bytes.len());
    bytes[range].fill(0);
    fs::write(file, &bytes).unwrap();
    bytes
}

#[test]
fn only_the_last_file_is_repaired_and_recovery_keeps_what_precedes_other_damage() {
    let (origin, copy) = (TempDir::new().unwrap(), TempDir::new().unwrap());
    let count = write_two_files(origin.path());
    copy_directory(origin.path(), copy.path());
    zero(&log_files(&copy.path().join("log"))[1], |_| 0..SECTOR_BYTES);
    assert_eq!(entries(&mut open(copy.path()).log).len() as u64, count - 1);

    let files = log_files(&origin.path().join("log"));
    let damaged = zero(&files[0], |length| length - 4_096..length);
    let later = fs::read(&files[1]).unwrap();
    let error = Store::open(origin.path(), OWNER).unwrap_err();
    assert!(
        matches!(&error, ReplicaError::Damaged { file, .. } if *file == files[0]),
        "{error}"
    );

    let rebuilt = run(Box::pin(recover(origin.path(), None))).unwrap();
    assert_eq!(rebuilt.state.applied.unwrap().index, count - 3);
    assert_eq!(rebuilt.dropped_log_bytes.unwrap() >> 19, 2);
    let kept = log_files(&rebuilt.damaged_files(origin.path()));
    assert!(
        kept.iter()
            .map(|file| fs::read(file).unwrap())
            .eq([damaged, later])
    );
    Store::open(origin.path(), rebuilt.owner).unwrap();
}

#[test]
fn recovery_reads_past_damage_that_costs_no_entry() {
    let origin = TempDir::new().unwrap();
    let (mut store, mut ends) = (open(origin.path()), Vec::new());
    for index in 0..8 {
        append(&mut store.log, vec![large_entry(index, 1_800)]);
        ends.push(fs::read(wal_file(origin.path())).unwrap().len());
        if index == 3 {
            apply(&mut store.machine, entries(&mut store.log));
            build(&mut store.machine);
        }
    }
    drop(store);
    // In entries of the snapshot, in a later sync marker, and in a later entry.
    for (at, last) in [
        (ends[1] - 900, 7),
        (ends[3] - 900, 7),
        (ends[5] - 1, 7),
        (ends[4] - 900, 3),
        (ends[6] - 900, 5),
    ] {
        let copy = TempDir::new().unwrap();
        copy_directory(origin.path(), copy.path());
        let mut bytes = fs::read(wal_file(copy.path())).unwrap();
        bytes[at] ^= 1;
        fs::write(wal_file(copy.path()), bytes).unwrap();
        let rebuilt = run(Box::pin(recover(copy.path(), None))).unwrap();
        assert_eq!(rebuilt.state.applied.unwrap().index, last, "byte {at}");
    }
}
