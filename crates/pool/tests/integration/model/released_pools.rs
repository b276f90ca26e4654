//! Differential replay: this pool and each released one have the same digest after every entry.
//!
//! By default, the test replays a few logs from [`released_logs`] and compares them with
//! `tests/released/digests.tsv`. `scripts/replay-test` builds the released pools and names their
//! directory in `FERMATA_RELEASED_POOLS`. The test then runs them on `FERMATA_REPLAY_SEEDS` seeds,
//! and with `FERMATA_REPLAY_UPDATE` first rewrites that file from their output. `FERMATA_REPLAY_BASE`
//! names a further commit, which is compared on the newest format.

use super::env_number;
use super::released_logs::{self, STORED_SEEDS};
use fermata_pool::ClusterState;
use fermata_pool::command::Entry;
use fermata_pool::format::FORMAT_LATEST;
use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::io::Write as _;
use std::path::Path;
use std::process::{Command, Stdio};

const RELEASES: &str = include_str!("../../released/releases.tsv");
const DIGESTS_PATH: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/released/digests.tsv");
const DIGESTS_HEADER: &str = "\
# Written by `scripts/replay-test --update` from the released pools. Do not edit.
# release, generator and seed\thash of the log\thash of the digests after each entry
";

/// The default number of seeds for a comparison with the released pools.
const SEEDS: u64 = 40;

/// One log for one release.
struct Case {
    /// The release, generator and seed.
    name: String,
    commit: String,
    log: Vec<Entry>,
}

impl Case {
    fn encoded_log(&self) -> Vec<u8> {
        bincode::serialize(&self.log).expect("an encodable log")
    }

    fn current_digests(&self) -> Vec<u64> {
        let mut state = ClusterState::new();
        let apply = |(index, entry)| {
            state.apply(index, entry);
            state.digest()
        };
        (1..).zip(&self.log).map(apply).collect()
    }

    fn released_digests(&self, drivers: &Path) -> Vec<u64> {
        let mut driver = Command::new(drivers.join(&self.commit))
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .spawn()
            .expect("a driver that scripts/replay-test has built");
        // The driver reads the whole log before it prints, so neither pipe can block the other.
        let mut input = driver.stdin.take().expect("a pipe");
        let written = input.write_all(&self.encoded_log());
        drop(input);
        let output = driver.wait_with_output().expect("the driver's output");
        let has_applied = written.is_ok() && output.status.success();
        assert!(has_applied, "{}: the released pool failed", self.name);
        let text = String::from_utf8_lossy(&output.stdout);
        let parse = |line: &str| line.parse().expect("a digest");
        let digests: Vec<u64> = text.lines().map(parse).collect();
        assert_eq!(digests.len(), self.log.len(), "{}", self.name);
        digests
    }
}

/// The rows of a tab-separated file with three columns.
fn rows(text: &str) -> impl Iterator<Item = [&str; 3]> {
    let lines = text.lines().filter(|line| !line.starts_with('#'));
    lines.map(|line| {
        let columns = Vec::from_iter(line.split('\t'));
        columns.try_into().expect("three columns")
    })
}

fn for_each_case(releases: &str, seeds: u64, mut visit: impl FnMut(Case)) {
    let generators = released_logs::generators();
    for seed in 0..seeds {
        for [version, commit, format] in rows(releases) {
            let format = format.parse().expect("a format");
            for (name, generator) in &generators {
                visit(Case {
                    name: format!("{version} {name} {seed}"),
                    commit: commit.to_owned(),
                    log: released_logs::generate(generator, seed, format),
                });
            }
        }
    }
}

/// FNV-1a, because the standard hashers may change with the compiler.
fn hash(bytes: impl IntoIterator<Item = u8>) -> String {
    let step = |hash: u64, byte| (hash ^ u64::from(byte)).wrapping_mul(0x0100_0000_01b3);
    let hash = bytes.into_iter().fold(0xcbf2_9ce4_8422_2325, step);
    format!("{hash:016x}")
}

fn hash_digests(digests: Vec<u64>) -> String {
    hash(digests.into_iter().flat_map(u64::to_le_bytes))
}

fn store_digests(drivers: &Path) {
    let mut text = DIGESTS_HEADER.to_owned();
    for_each_case(RELEASES, STORED_SEEDS, |case| {
        let log = hash(case.encoded_log());
        let digests = hash_digests(case.released_digests(drivers));
        let _ = writeln!(text, "{}\t{log}\t{digests}", case.name);
    });
    std::fs::write(DIGESTS_PATH, text).expect("a writable file");
}

fn compare_with_stored_digests() {
    let text = std::fs::read_to_string(DIGESTS_PATH).expect("the stored digests");
    let mut stored: BTreeMap<_, _> = rows(&text)
        .map(|[name, log, digests]| (name, (log, digests)))
        .collect();
    let (mut changed_logs, mut changed_digests) = (Vec::new(), Vec::new());
    for_each_case(RELEASES, STORED_SEEDS, |case| {
        match stored.remove(&*case.name) {
            Some((log, digests)) if log == hash(case.encoded_log()) => {
                if digests != hash_digests(case.current_digests()) {
                    changed_digests.push(case.name);
                }
            }
            _ => changed_logs.push(case.name),
        }
    });
    changed_logs.extend(stored.into_keys().map(String::from));
    assert!(
        changed_digests.is_empty(),
        "a frozen format has changed: the same logs give other digests than in the releases: \
         {changed_digests:?}\nFind the first entry that differs with:\nscripts/replay-test"
    );
    assert!(
        changed_logs.is_empty(),
        "the scenario generators have changed, so the stored digests do not cover these logs: \
         {changed_logs:?}\nRegenerate them from the released pools with:\n\
         scripts/replay-test --update"
    );
}

fn compare_with_released_pools(drivers: &Path, seeds: u64) {
    let (mut logs, mut entries) = (0, 0);
    let mut releases = RELEASES.to_owned();
    if let Ok(commit) = std::env::var("FERMATA_REPLAY_BASE") {
        let _ = writeln!(releases, "base\t{commit}\t{FORMAT_LATEST}");
    }
    for_each_case(&releases, seeds, |case| {
        let (released, current) = (case.released_digests(drivers), case.current_digests());
        if let Some(position) = released.iter().zip(&current).position(|(a, b)| a != b) {
            for (index, entry) in (1..).zip(&case.log[..=position]) {
                println!("{index}: {entry:?}");
            }
            panic!(
                "{}: the digest differs from the release's after entry {}, the last one above\n\
                 Reproduce with:\nscripts/replay-test --seeds {seeds}",
                case.name,
                position + 1
            );
        }
        logs += 1;
        entries += case.log.len();
    });
    println!("{logs} logs with {entries} entries give the released digests");
}

#[test]
fn digests_match_the_releases() {
    if let Some(drivers) = std::env::var_os("FERMATA_RELEASED_POOLS") {
        let drivers = Path::new(&drivers);
        if std::env::var_os("FERMATA_REPLAY_UPDATE").is_some() {
            store_digests(drivers);
        }
        let seeds = env_number("FERMATA_REPLAY_SEEDS").unwrap_or(SEEDS);
        compare_with_released_pools(drivers, seeds);
    }
    compare_with_stored_digests();
}
