//! Turns the selected groups into jobs.

use std::path::Path;
use std::process::Command;
use std::time::Duration;
use std::{fs, io};

use super::build::{Build, Test, profile};
use super::groups::Group;
use super::job::{Job, Kind, Load};
use super::selection::Selection;
use super::{environment, test_lists};
use crate::cargo;

const LINTS: &[&str] = &[
    "clippy",
    "--locked",
    "--workspace",
    "--all-targets",
    "--features=fermata-bench/criterion",
    "--",
    "-D",
    "warnings",
];
const DOCS: &[&str] = &[
    "doc",
    "--locked",
    "--workspace",
    "--no-deps",
    "--document-private-items",
];
/// Broken links fail. Links to private items are allowed, because contributors use them.
const DOC_FLAGS: &str = "-D warnings -A rustdoc::private_intra_doc_links";
const DOC_TESTS: &[&str] = &["test", "--locked", "--no-fail-fast", "--workspace", "--doc"];
/// The `test` profile optimizes the pool. The names of the tests follow.
const POOL_TESTS: &[&str] = &[
    "test",
    "--locked",
    "--package=fermata-pool",
    "--test=integration",
    "--",
    "--exact",
];
/// For this many seeds an optimized build pays off.
const SEEDS: &[&str] = &[
    "run",
    "--locked",
    "--profile=simulation",
    "--package=fermata-sim",
    "--",
    "--twice=1",
];
const SEED_RANGES: [(&str, &str); 9] = [
    ("faults", "8..208"),
    ("lost-write", "1..21"),
    ("quotas", "1..51"),
    ("commands", "1..51"),
    ("schedules", "1..51"),
    ("formation", "1..51"),
    ("standard", "1..51"),
    ("wan", "1..51"),
    ("partial-failures", "1..51"),
];
const CHAOS_SECONDS: &str = "20";

const TEST_TIMEOUT: Duration = Duration::from_secs(5 * 60);
/// The pool's random tests take minutes unless it is optimized.
const BACKGROUND_TEST_TIMEOUT: Duration = Duration::from_secs(15 * 60);
const GROUP_TIMEOUT: Duration = Duration::from_secs(60 * 60);
/// The seeds and the planted faults can each take an hour on two cores.
const LONG_GROUP_TIMEOUT: Duration = Duration::from_secs(4 * 60 * 60);

/// Stages run one after another, and the jobs of a stage in parallel.
pub(super) fn stages(
    root: &Path,
    selection: &Selection,
    build: &Build,
) -> io::Result<Vec<Vec<Job>>> {
    let mut stages = vec![Vec::new()];
    for &group in &selection.groups {
        let jobs = jobs(root, group, build)?;
        // These check timing or run builds of their own, so they get the whole machine.
        if matches!(
            group,
            Group::MacOs | Group::Chaos | Group::Replay | Group::Faults
        ) {
            stages.push(jobs);
        } else {
            stages[0].extend(jobs);
        }
    }
    // The longest jobs start first, and the single tests fill the gaps.
    stages[0].sort_by_key(|job| !matches!(job.group, Group::Clients | Group::Manual));
    stages[0].extend(test_jobs(root, selection, build)?);
    Ok(stages)
}

fn jobs(root: &Path, group: Group, build: &Build) -> io::Result<Vec<Job>> {
    let scripts = |names| Ok(script_jobs(root, group, build, names));
    let (mut command, kind) = match group {
        // Already run before the build.
        Group::Format | Group::Tidy => return Ok(Vec::new()),
        // See `test_jobs`.
        Group::Tests | Group::SlowTests | Group::EndToEnd | Group::Tools | Group::Root => {
            return Ok(Vec::new());
        }
        Group::Chaos => return chaos_jobs(root, build),
        Group::Scripts => (Command::new(root.join("scripts/lint")), Kind::Check),
        Group::Reference => return scripts(&["reference"]),
        Group::Dashboard => return scripts(&["dashboard"]),
        Group::Python => return scripts(&["clients python"]),
        Group::TypeScript => return scripts(&["clients typescript"]),
        Group::Clients => return scripts(&["clients scenarios 1/2", "clients scenarios 2/2"]),
        Group::Manual => return scripts(&["clients manual"]),
        Group::Integrations => {
            return scripts(&["deploy", "monitoring", "openapi", "release"]);
        }
        Group::Lints => (cargo(root, LINTS), Kind::Check),
        Group::Docs => {
            let mut command = cargo(root, DOCS);
            command.env("RUSTDOCFLAGS", DOC_FLAGS);
            (command, Kind::Check)
        }
        Group::DocTests => {
            let mut command = cargo(root, DOC_TESTS);
            command.args(["--profile", &profile()]);
            (command, Kind::Suite)
        }
        Group::Simulation => {
            let mut command = environment::for_test(build.binary("fermata-sim")?);
            // Running the first seed twice checks determinism.
            command.args(["--seeds=1..8", "--twice=1"]);
            (command, Kind::Check)
        }
        Group::Seeds => return Ok(seed_jobs(root)),
        Group::Upgrade => {
            let mut command = environment::for_build_and_test(root.join("scripts/upgrade-test"));
            command
                .env("FERMATA_BIN", build.binary("fermata")?)
                .env("FERMATA_UPGRADE_BIN", build.binary("upgrade")?);
            (command, Kind::Check)
        }
        Group::Replay => {
            let script = root.join("scripts/replay-test");
            (environment::for_build_and_test(script), Kind::Streamed)
        }
        Group::MacOs => {
            let script = root.join("scripts/check-macos");
            (environment::for_build_and_test(script), Kind::Check)
        }
        Group::Faults | Group::FaultSample => {
            let mut command = environment::for_build_and_test(build.binary("fermata-xtask")?);
            command
                .arg("faults")
                .args((group == Group::FaultSample).then_some("--sample"));
            (command, Kind::Streamed)
        }
    };
    command.current_dir(root);
    let (load, timeout) = match group {
        Group::Faults => (Load::Exclusive, LONG_GROUP_TIMEOUT),
        Group::Replay => (Load::Exclusive, GROUP_TIMEOUT),
        Group::Upgrade | Group::FaultSample => (Load::Busy, GROUP_TIMEOUT),
        Group::Lints | Group::Docs | Group::DocTests => (Load::Cargo, GROUP_TIMEOUT),
        _ => (Load::Background, GROUP_TIMEOUT),
    };
    Ok(vec![Job {
        name: group.name().to_owned(),
        group,
        command,
        kind,
        load,
        timeout,
    }])
}

fn test_jobs(root: &Path, selection: &Selection, build: &Build) -> io::Result<Vec<Job>> {
    if !selection.groups.iter().any(|group| group.has_tests()) {
        return Ok(Vec::new());
    }
    let ids: Vec<&str> = build.tests.iter().map(|test| test.id.as_str()).collect();
    // `tests` alone builds no unit tests, so their prefixes would look stale.
    let builds_all_tests = |group: &Group| group.has_tests() && *group != Group::Tests;
    if selection.groups.iter().any(builds_all_tests) {
        test_lists::check_prefixes(&ids).map_err(io::Error::other)?;
    }
    selection.check_names(&ids).map_err(io::Error::other)?;
    let (mut jobs, mut slow_pool_tests) = (Vec::new(), Vec::new());
    for test in &build.tests {
        test_lists::check_ignored(&test.id, test.is_ignored).map_err(io::Error::other)?;
        let group = test_lists::group(&test.id);
        if !selection.groups.contains(&group) || !selection.matches(&test.id) {
            continue;
        }
        let needs_optimized_pool =
            group == Group::SlowTests && test.id.starts_with("crates/pool/integration ");
        if needs_optimized_pool && profile() == "dev" {
            slow_pool_tests.push(&test.name);
        } else {
            jobs.push(test_job(test, group, build)?);
        }
    }
    if !slow_pool_tests.is_empty() {
        let mut command = cargo(root, POOL_TESTS);
        command.args(slow_pool_tests);
        jobs.push(Job {
            name: "crates/pool/integration: slow tests, optimized".to_owned(),
            group: Group::SlowTests,
            command,
            kind: Kind::Suite,
            load: Load::Cargo,
            timeout: GROUP_TIMEOUT,
        });
    }
    Ok(jobs)
}

fn test_job(test: &Test, group: Group, build: &Build) -> io::Result<Job> {
    let mut command = environment::for_test(&test.executable);
    command
        .args(["--exact", &test.name, "--include-ignored", "--nocapture"])
        .current_dir(&test.package_directory)
        .env("FERMATA_CARGO_PROFILE", profile())
        .env("FERMATA_BIN", build.binary("fermata")?);
    let load = test_lists::load(&test.id);
    let timeout = match load {
        Load::Background => BACKGROUND_TEST_TIMEOUT,
        _ => TEST_TIMEOUT,
    };
    Ok(Job {
        name: test.id.clone(),
        group,
        command,
        kind: Kind::Test,
        load,
        timeout,
    })
}

/// Runs `scripts/check-NAME` on the built binaries, for each name. Arguments may follow a name.
fn script_jobs(root: &Path, group: Group, build: &Build, names: &[&str]) -> Vec<Job> {
    let binaries = [
        ("FERMATA_BIN", "fermata"),
        ("FERMATA_CHAOS_BIN", "chaos"),
        ("FERMATA_CHECK_HISTORY_BIN", "check_history"),
    ]
    .map(|(variable, name)| Some((variable, build.binary(name).ok()?)));
    let jobs = names.iter().map(|name| {
        let name = format!("scripts/check-{name}");
        let words: Vec<_> = name.split(' ').collect();
        let mut command = environment::for_build_and_test(root.join(words[0]));
        command.args(&words[1..]).current_dir(root);
        command.envs(binaries.into_iter().flatten());
        Job {
            name,
            group,
            command,
            kind: Kind::Check,
            load: Load::Busy,
            timeout: GROUP_TIMEOUT,
        }
    });
    jobs.collect()
}

fn seed_jobs(root: &Path) -> Vec<Job> {
    let jobs = SEED_RANGES.map(|(scenario, seeds)| {
        let mut command = cargo(root, SEEDS);
        command.args(["--scenario", scenario, "--seeds", seeds]);
        Job {
            name: format!("seeds {scenario}"),
            group: Group::Seeds,
            command,
            kind: Kind::Check,
            load: Load::Background,
            timeout: LONG_GROUP_TIMEOUT,
        }
    });
    jobs.into()
}

fn chaos_jobs(root: &Path, build: &Build) -> io::Result<Vec<Job>> {
    let (driver, fermata) = (build.binary("chaos")?, build.binary("fermata")?);
    let list = fs::read_to_string(root.join("scripts/chaos/scenarios.tsv"))?;
    let scenarios = list.lines().filter_map(|line| line.split_once('\t'));
    let jobs = scenarios.map(|(scenario, details)| {
        let load = if details.ends_with("an idle machine") {
            Load::Exclusive
        } else {
            Load::Busy
        };
        let name = format!("scripts/chaos/{scenario}");
        let mut command = environment::for_test(root.join(&name));
        command
            .args(["--seconds", CHAOS_SECONDS])
            .env("FERMATA_BIN", fermata)
            .env("FERMATA_CHAOS_BIN", driver);
        Job {
            name,
            group: Group::Chaos,
            command,
            kind: Kind::Check,
            load,
            timeout: TEST_TIMEOUT,
        }
    });
    let mut command = environment::for_test(build.binary("vendor")?);
    command.env("FERMATA_BIN", fermata);
    let vendor = Job {
        name: "scripts/vendor-example".to_owned(),
        group: Group::Chaos,
        command,
        kind: Kind::Check,
        load: Load::Exclusive,
        timeout: TEST_TIMEOUT,
    };
    Ok(jobs.chain([vendor]).collect())
}
