//! Inspection finds what startup would, without modifying the data directory.

use super::snapshots::{apply, build, digest, submission_entry};
use super::{append, copy_directory, id, open, run, save_vote, wal_file};
use fermata_replica::ReplicaError;
use fermata_replica::format::log::LogId;
use fermata_replica::raft::Vote;
use fermata_replica::store::{Inspection, inspect};
use openraft::storage::RaftLogStorage;
use std::path::Path;
use tempfile::TempDir;

const JOBS: usize = 20;
const PARAMS_BYTES: usize = 500;

fn run_inspect(directory: &Path) -> Result<Inspection, ReplicaError> {
    let scratch = TempDir::new().unwrap();
    run(inspect(directory, scratch.path(), |_| ())).map(|(found, ())| found)
}

/// Writes a snapshot up to entry 3, and a log after it whose last entries are uncommitted. Returns
/// the digest of the committed state.
fn populate(directory: &Path) -> u64 {
    let mut store = open(directory);
    save_vote(&mut store.log, Vote::new_committed(1, 1));
    for index in 0..8 {
        let entry = submission_entry(index, JOBS, PARAMS_BYTES);
        append(&mut store.log, vec![entry.clone()]);
        if index <= 5 {
            apply(&mut store.machine, vec![entry]);
            run(store.log.save_committed(Some(id(1, index)))).unwrap();
        }
        if index == 3 {
            build(&mut store.machine);
            run(store.log.purge(id(1, index))).unwrap();
        }
    }
    run(store.log.flush()).unwrap();
    digest(&store.machine)
}

#[test]
fn reports_state_of_healthy_directory() {
    let directory = TempDir::new().unwrap();
    let digest = populate(directory.path());
    let found = run_inspect(directory.path()).unwrap();
    let at = |index| Some(LogId { term: 1, index });
    assert_eq!(
        (found.identity.cluster, found.identity.node),
        (0x00c1_0573, 1)
    );
    let vote = found.vote.unwrap();
    assert_eq!((vote.term, vote.node, vote.committed), (1, 1, true));
    let log = found.log;
    assert_eq!(
        (
            log.purged,
            log.committed,
            log.last,
            log.entries,
            log.torn_bytes
        ),
        (at(3), at(5), at(7), 4, 0)
    );
    let snapshots: Vec<_> = found.snapshots.iter().map(|it| it.last).collect();
    assert_eq!(snapshots, [at(3)]);
    assert_eq!((found.state.applied, found.state.digest), (at(5), digest));
    let jobs = found.state.jobs;
    let jobs = jobs.delayed + jobs.queued + jobs.starting + jobs.active + jobs.finished;
    // The first entry is the takeover.
    assert_eq!(jobs, 5 * JOBS as u64);
    assert!(found.flaw.is_none());
}

#[test]
fn reports_torn_tail_without_repairing_it() {
    let directory = TempDir::new().unwrap();
    populate(directory.path());
    let file = wal_file(directory.path());
    let bytes = std::fs::read(&file).unwrap();
    // Through the sync markers, and into the last entry.
    let torn = &bytes[..bytes.len() - 500];
    std::fs::write(&file, torn).unwrap();
    let found = run_inspect(directory.path()).unwrap();
    assert!(found.log.torn_bytes > 0, "{:?}", found.log);
    assert_eq!(found.log.last.map(|last| last.index), Some(6));
    assert_eq!(std::fs::read(&file).unwrap(), torn);
}

#[test]
fn snapshot_corruption_is_rejected_or_harmless() {
    let directory = TempDir::new().unwrap();
    let digest = populate(directory.path());
    let place = Path::new("state/db");
    let bytes = std::fs::read(directory.path().join(place)).unwrap();
    let mut refused = 0;
    let used_bytes = bytes.iter().rposition(|byte| *byte != 0).unwrap();
    for at in (0..used_bytes).step_by(used_bytes / 60) {
        let other = TempDir::new().unwrap();
        copy_directory(directory.path(), other.path());
        let mut bytes = bytes.clone();
        bytes[at] ^= 0xff;
        std::fs::write(other.path().join(place), &bytes).unwrap();
        match run_inspect(other.path()) {
            Ok(found) => assert_eq!(found.state.digest, digest, "byte {at}"),
            Err(error) => {
                refused += 1;
                let text = error.to_string();
                assert!(text.contains(&other.path().display().to_string()), "{text}");
                assert!(
                    text.contains("new node id") || text.contains("sled"),
                    "byte {at}: {text}"
                );
            }
        }
        assert_eq!(std::fs::read(other.path().join(place)).unwrap(), bytes);
    }
    assert!(refused > 0, "no flip in {used_bytes} bytes was detected");
}
