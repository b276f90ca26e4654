//! A foreign or incomplete data directory is rejected and left unchanged.

use super::{OWNER, append, copy_directory, entries, entry, open};
use fermata_replica::ReplicaError;
use fermata_replica::store::{Owner, Store};
use std::collections::BTreeMap;
use std::fs::File;
use std::path::{Path, PathBuf};
use std::sync::mpsc;
use std::time::Duration;
use tempfile::TempDir;

fn open_error(directory: &Path, owner: Owner) -> ReplicaError {
    match Store::open(directory, owner) {
        Err(error) => error,
        Ok(_) => panic!("the directory opens"),
    }
}

/// The contents of every file, by path.
pub(super) fn contents(directory: &Path) -> BTreeMap<PathBuf, Vec<u8>> {
    let mut found = BTreeMap::new();
    for entry in std::fs::read_dir(directory).unwrap() {
        let path = entry.unwrap().path();
        if path.is_dir() {
            found.extend(contents(&path));
        } else {
            let bytes = std::fs::read(&path).unwrap();
            found.insert(path, bytes);
        }
    }
    found
}

/// A closed data directory with one entry.
fn used_directory() -> TempDir {
    let directory = TempDir::new().unwrap();
    append(&mut open(directory.path()).log, vec![entry(1, 0)]);
    directory
}

#[test]
fn directory_keeps_its_identity() {
    let directory = TempDir::new().unwrap();
    assert_eq!(Store::identity(directory.path()).unwrap(), None);
    let identity = open(directory.path()).identity;
    assert_eq!(
        (identity.cluster, identity.node),
        (OWNER.cluster, OWNER.node)
    );
    assert_eq!(Store::identity(directory.path()).unwrap(), Some(identity));
    assert_eq!(open(directory.path()).identity, identity);
    assert_ne!(open(used_directory().path()).identity.store, identity.store);
}

#[test]
fn locked_directory_is_rejected_unchanged() {
    let directory = TempDir::new().unwrap();
    let mut first = open(directory.path());
    append(&mut first.log, vec![entry(1, 0)]);
    let refusal = open_error(directory.path(), OWNER);
    assert!(
        matches!(&refusal, ReplicaError::InUse { directory: named } if named == directory.path())
    );
    assert!(refusal.to_string().contains("is in use by another process"));
    append(&mut first.log, vec![entry(1, 1)]);
    drop(first);
    assert_eq!(
        entries(&mut open(directory.path()).log),
        [entry(1, 0), entry(1, 1)]
    );
}

/// sled's threads hold its file lock briefly after the database is closed.
#[test]
fn open_waits_for_previous_close() {
    let directory = used_directory();
    let path = directory.path().to_path_buf();
    let closing = File::open(path.join("state/db")).unwrap();
    closing.lock().unwrap();
    let (opened, opening) = mpsc::sync_channel(1);
    let opener = std::thread::spawn(move || opened.send(Store::open(&path, OWNER)).map_err(drop));
    let early = opening.recv_timeout(Duration::from_millis(100));
    assert!(
        matches!(early, Err(mpsc::RecvTimeoutError::Timeout)),
        "{early:?}"
    );
    drop(closing);
    opening.recv().unwrap().expect("the directory opens");
    opener.join().unwrap().unwrap();
}

#[test]
fn foreign_directory_is_rejected_unchanged() {
    let directory = used_directory();
    let before = contents(directory.path());
    let cluster = Owner {
        cluster: 7,
        ..OWNER
    };
    let node = Owner { node: 2, ..OWNER };
    for (owner, what) in [(cluster, "cluster"), (node, "node")] {
        let refusal = open_error(directory.path(), owner);
        let named = directory.path().join("log/IDENTITY");
        assert!(
            matches!(&refusal, ReplicaError::Foreign { file, what: which, .. }
                if *file == named && *which == what),
            "{refusal}"
        );
    }
    assert!(
        contents(directory.path()) == before,
        "the directory was changed"
    );
}

#[test]
fn incomplete_directory_is_rejected() {
    let original = used_directory();
    let other = used_directory();
    /// A description, the damage, and the file that the error must name.
    type Case<'a> = (&'a str, &'a dyn Fn(&Path), &'a str);
    let cases: [Case<'_>; 6] = [
        (
            "no snapshots",
            &|at| std::fs::remove_dir_all(at.join("state")).unwrap(),
            "state",
        ),
        (
            "no log",
            &|at| std::fs::remove_dir_all(at.join("log")).unwrap(),
            "log/IDENTITY",
        ),
        (
            "no identity",
            &|at| std::fs::remove_file(at.join("log/IDENTITY")).unwrap(),
            "log/IDENTITY",
        ),
        (
            "no log files",
            &|at| std::fs::remove_file(super::wal_file(at)).unwrap(),
            "log",
        ),
        (
            "another node's snapshots",
            &|at| {
                std::fs::remove_dir_all(at.join("state")).unwrap();
                copy_directory(&other.path().join("state"), &at.join("state"));
            },
            "log/IDENTITY",
        ),
        (
            "no snapshots and no identity",
            &|at| {
                std::fs::remove_dir_all(at.join("state")).unwrap();
                std::fs::remove_file(at.join("log/IDENTITY")).unwrap();
            },
            "log/IDENTITY",
        ),
    ];
    for (what, damage, named) in cases {
        let directory = TempDir::new().unwrap();
        copy_directory(original.path(), directory.path());
        damage(directory.path());
        for _ in 0..2 {
            let refusal = open_error(directory.path(), OWNER);
            let ReplicaError::NotWhole { file, .. } = &refusal else {
                panic!("{what}: {refusal}");
            };
            assert_eq!(*file, directory.path().join(named), "{what}: {refusal}");
            assert!(
                refusal.to_string().contains("and a new node id"),
                "{refusal}"
            );
        }
    }
}

#[test]
fn interrupted_initialization_restarts() {
    // The files that can exist before the identity is written.
    let directory = TempDir::new().unwrap();
    std::fs::create_dir_all(directory.path().join("log")).unwrap();
    std::fs::write(directory.path().join("LOCK"), b"").unwrap();
    std::fs::write(directory.path().join("log/IDENTITY.partial"), b"half").unwrap();
    let identity = open(directory.path()).identity;
    assert_eq!(open(directory.path()).identity, identity);
}
