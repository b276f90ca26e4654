//! Plants known bugs and checks that a test catches each one.
//!
//! A fault is a single-file patch in `tests/faults` with this header:
//!
//! ```text
//! Fault: a window lasts one instant too long
//! Rule: S25
//! Test: fermata-pool --test integration cases::all_cases_pass
//! ```
//!
//! A fault in a client names its test in one of these forms:
//!
//! ```text
//! Test: pytest clients/python/tests/FILE.py::TEST
//! Test: node clients/typescript/tests/FILE.test.mjs NAME OF THE TEST
//! ```
//!
//! Each patch is applied to a copy of the tree in `target/faults`. The named test must pass without
//! the patch, and compile and fail with it. `tidy` reports patches that no longer apply.
//!
//! The copy reuses the dependencies in the main build directory. Its binaries go to a separate
//! target directory, so that nobody runs a faulty one by mistake.

mod client_test;

use std::path::{Path, PathBuf};
use std::process::{Command, Output};
use std::time::{Instant, UNIX_EPOCH};
use std::{fmt, fs, io};

use self::client_test::{ClientTest, Verdict};
use crate::{cargo, tidy};

/// Where the patches are.
const DIRECTORY: &str = "tests/faults";
/// The copy of the source tree.
const COPY: &str = "target/faults/tree";
/// The copy's final binaries.
const COPY_TARGET: &str = "target/faults/target";
/// Intermediate artifacts, shared with the main tree.
const BUILD_DIRECTORY: &str = "target";
/// The baseline optimizes the pool if it runs at least this many of the pool's integration tests.
/// That build takes minutes, but so does each random test without it.
const OPTIMIZED_TESTS_MIN: usize = 10;
/// How many faults CI plants.
const SAMPLE_SIZE: usize = 2;

/// One known fault.
struct Fault {
    /// The patch's file stem.
    name: String,
    patch: PathBuf,
    description: String,
    rule: String,
    test: Test,
}

/// The test that must catch a fault.
enum Test {
    Cargo(CargoTest),
    Client(ClientTest),
}

struct CargoTest {
    package: String,
    /// `--lib`, or `--test NAME`.
    target: Vec<String>,
    name: String,
}

/// How the pool is compiled for a test.
#[derive(Clone, Copy, PartialEq, Eq)]
enum PoolBuild {
    Incremental,
    Optimized,
}

impl Test {
    fn parse(line: &str) -> Option<Self> {
        match line.split_once(' ')? {
            ("pytest", rest) => ClientTest::pytest(rest).map(Self::Client),
            ("node", rest) => ClientTest::node(rest).map(Self::Client),
            (package, rest) => {
                let (target, name) = rest.rsplit_once(' ')?;
                Some(Self::Cargo(CargoTest {
                    package: package.to_owned(),
                    target: target.split_whitespace().map(str::to_owned).collect(),
                    name: name.to_owned(),
                }))
            }
        }
    }

    fn is_pool_integration_test(&self) -> bool {
        matches!(self, Self::Cargo(test) if test.package == "fermata-pool" && test.target != ["--lib"])
    }

    fn run(&self, root: &Path, copy: &Path, build: PoolBuild) -> io::Result<(Verdict, Output)> {
        match self {
            Self::Cargo(test) => run_cargo_test(root, copy, test, build),
            Self::Client(test) => test.run(root, copy),
        }
    }
}

impl fmt::Display for Test {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Cargo(test) => write!(f, "{} {}", test.package, test.name),
            Self::Client(test) => write!(f, "{test}"),
        }
    }
}

/// Runs the faults whose names contain one of `filters`, or all if there is no filter.
pub(crate) fn run(root: &Path, filters: &[&str]) -> bool {
    let Some(faults) = read_in_test_order(root) else {
        return false;
    };
    let is_selected =
        |fault: &&Fault| filters.is_empty() || filters.iter().any(|part| fault.name.contains(part));
    let chosen: Vec<&Fault> = faults.iter().filter(is_selected).collect();
    if chosen.is_empty() {
        eprintln!("no fault in {DIRECTORY} matches {}", filters.join(", "));
        return false;
    }
    if let Err(reason) = check_baseline(root, &chosen) {
        eprintln!("{reason}");
        return false;
    }
    check_faults(root, &chosen)
}

/// Runs today's faults. It has no baseline, because CI runs the same tests without a fault.
pub(crate) fn run_sample(root: &Path) -> bool {
    let today = UNIX_EPOCH.elapsed().unwrap_or_default().as_secs() / (24 * 60 * 60);
    read_in_test_order(root)
        .is_some_and(|faults| check_faults(root, &sample(&faults, today as usize)))
}

/// Neighbours share most of their build, and consecutive days cover every fault.
fn sample<T>(faults: &[T], day: usize) -> Vec<&T> {
    let mut samples = faults.chunks(SAMPLE_SIZE);
    let index = day.checked_rem(samples.len()).unwrap_or_default();
    samples.nth(index).into_iter().flatten().collect()
}

/// Switching between packages would rebuild the crate that the previous fault patched.
fn read_in_test_order(root: &Path) -> Option<Vec<Fault>> {
    let mut faults = read(root)
        .inspect_err(|reason| eprintln!("{DIRECTORY}: {reason}"))
        .ok()?;
    faults.sort_by_cached_key(|fault| fault.test.to_string());
    Some(faults)
}

fn check_faults(root: &Path, chosen: &[&Fault]) -> bool {
    let mut missed = 0;
    for fault in chosen {
        let started = Instant::now();
        let caught = check_fault(root, fault);
        let seconds = started.elapsed().as_secs();
        match caught {
            Ok(()) => println!("caught: {} ({seconds} s)", fault.name),
            Err(reason) => {
                missed += 1;
                println!(
                    "MISSED: {}, {} ({}): {reason}",
                    fault.name, fault.description, fault.rule
                );
            }
        }
    }
    println!("{} faults, {missed} missed", chosen.len());
    missed == 0
}

/// Prints each fault and the test that must catch it.
pub(crate) fn list(root: &Path) -> bool {
    match read(root) {
        Ok(faults) => {
            for fault in faults {
                let Fault {
                    name,
                    description,
                    rule,
                    test,
                    ..
                } = &fault;
                println!("{name}: {description} ({rule}); {test}");
            }
            true
        }
        Err(reason) => {
            eprintln!("{DIRECTORY}: {reason}");
            false
        }
    }
}

/// Returns `(path, message)` for each patch that lacks a header, does not apply or names a missing
/// test file.
pub(crate) fn errors(root: &Path) -> Vec<(String, String)> {
    if !root.join(DIRECTORY).exists() {
        return Vec::new();
    }
    let faults = match read(root) {
        Ok(faults) => faults,
        Err(reason) => return vec![(DIRECTORY.to_owned(), reason.to_string())],
    };
    let error = |fault: Fault| {
        let message = match (patched(root, &fault), &fault.test) {
            (Err(reason), _) => format!("patch does not apply: {reason}"),
            (_, Test::Client(test)) if !root.join(test.file()).exists() => {
                format!("{} does not exist", test.file())
            }
            _ => return None,
        };
        Some((format!("{DIRECTORY}/{}.patch", fault.name), message))
    };
    faults.into_iter().filter_map(error).collect()
}

fn read(root: &Path) -> io::Result<Vec<Fault>> {
    let mut faults = Vec::new();
    for file in fs::read_dir(root.join(DIRECTORY))? {
        let patch = fs::canonicalize(file?.path())?;
        if patch
            .extension()
            .is_some_and(|extension| extension == "patch")
        {
            faults.push(parse(patch)?);
        }
    }
    faults.sort_by(|one, other| one.name.cmp(&other.name));
    Ok(faults)
}

fn parse(patch: PathBuf) -> io::Result<Fault> {
    let name = patch.file_stem().unwrap_or_default();
    let name = name.to_string_lossy().into_owned();
    let text = fs::read_to_string(&patch)?;
    let line = |key: &str| {
        let head = text.lines().take_while(|line| !line.starts_with("--- "));
        let found = head.filter_map(|line| line.strip_prefix(key)?.strip_prefix(": "));
        let found = found.map(str::to_owned).next();
        found.ok_or_else(|| {
            io::Error::other(format!("{DIRECTORY}/{name}.patch has no line `{key}: …`"))
        })
    };
    let (description, rule, test) = (line("Fault")?, line("Rule")?, line("Test")?);
    let test = Test::parse(test.trim()).ok_or_else(|| {
        io::Error::other(format!(
            "{DIRECTORY}/{name}.patch: `Test:` must be `PACKAGE TARGET TEST`, \
             `pytest FILE::TEST` or `node FILE TEST`"
        ))
    })?;
    Ok(Fault {
        name,
        patch,
        description,
        rule,
        test,
    })
}

/// Runs the faults' tests on the unpatched copy, because a test that always fails proves nothing.
/// All run before the first patch, so that each package needs only one unpatched build.
fn check_baseline(root: &Path, faults: &[&Fault]) -> io::Result<()> {
    let copy = copy(root)?;
    let mut tests: Vec<&Test> = faults.iter().map(|fault| &fault.test).collect();
    tests.dedup_by_key(|test| test.to_string());
    let pool_tests = tests.iter().filter(|test| test.is_pool_integration_test());
    let optimizes = pool_tests.count() >= OPTIMIZED_TESTS_MIN;
    for test in tests {
        let build = if optimizes && test.is_pool_integration_test() {
            PoolBuild::Optimized
        } else {
            PoolBuild::Incremental
        };
        if let (Verdict::Failed, output) = test.run(root, &copy, build)? {
            return Err(failed(&format!("{test} fails without a fault"), &output));
        }
        println!("passes without a fault: {test}");
    }
    Ok(())
}

/// Succeeds if the fault's test fails on the patched tree.
fn check_fault(root: &Path, fault: &Fault) -> io::Result<()> {
    let copy = copy(root)?;
    let (path, text) = patched(&copy, fault)?;
    // The next call of `copy` restores the file.
    fs::write(path, text)?;
    // This build runs one test until it fails, so optimizing the pool costs more than it saves.
    match fault.test.run(root, &copy, PoolBuild::Incremental)?.0 {
        Verdict::Failed => Ok(()),
        Verdict::Passed => Err(io::Error::other(format!("{} still passes", fault.test))),
    }
}

fn run_cargo_test(
    root: &Path,
    copy: &Path,
    test: &CargoTest,
    build: PoolBuild,
) -> io::Result<(Verdict, Output)> {
    let mut arguments = vec!["test", "--locked", "--profile=dev"];
    // Cargo hashes paths relative to the workspace. Without a distinct profile, faulty artifacts
    // would overwrite those of the main tree in the shared build directory.
    let profiles: Vec<String> = tidy::packages()
        .map(|package| format!("--config=profile.dev.package.{package}.codegen-units=255"))
        .collect();
    arguments.extend(profiles.iter().map(String::as_str));
    let incremental = match build {
        // A fault changes a few lines, so incremental builds pay off even in CI.
        PoolBuild::Incremental => "1",
        PoolBuild::Optimized => {
            arguments.extend([
                "--config=profile.dev.package.fermata-pool.opt-level=2",
                // Differs from the test profile's 2, so that the main tree's artifacts are kept.
                "--config=profile.dev.package.fermata-pool.codegen-units=3",
            ]);
            "0"
        }
    };
    // Every crate has a target named `integration`, so `--workspace` would rebuild them all.
    arguments.extend(["--package", &test.package]);
    arguments.extend(test.target.iter().map(String::as_str));
    let cargo_test = || {
        let mut command = cargo(copy, &arguments);
        command
            .env("CARGO_TARGET_DIR", root.join(COPY_TARGET))
            .env("CARGO_INCREMENTAL", incremental)
            // Only the verdict matters, so a minimal example is not needed.
            .env("PROPTEST_MAX_SHRINK_TIME", "1")
            .env("CARGO_BUILD_BUILD_DIR", root.join(BUILD_DIRECTORY));
        command
    };
    let built = cargo_test().arg("--no-run").output()?;
    if !built.status.success() {
        return Err(failed("the copy of the tree does not compile", &built));
    }
    let ran = cargo_test()
        .args(["--", "--include-ignored", "--exact", &test.name])
        .output()?;
    let text = String::from_utf8_lossy(&ran.stdout);
    if !text.contains("running 1 test") {
        let reason = format!("there is no test {}", test.name);
        return Err(failed(&reason, &ran));
    }
    if ran.status.success() {
        return Ok((Verdict::Passed, ran));
    }
    Ok((Verdict::Failed, ran))
}

fn failed(description: &str, output: &Output) -> io::Error {
    let [out, errors] = [&output.stdout, &output.stderr].map(|it| String::from_utf8_lossy(it));
    io::Error::other(format!("{description}:\n{out}{errors}"))
}

/// Returns the file that the fault changes and its patched contents.
fn patched(tree: &Path, fault: &Fault) -> io::Result<(PathBuf, String)> {
    let text = fs::read_to_string(&fault.patch)?;
    let patch = diffy::Patch::from_str(&text).map_err(io::Error::other)?;
    let name = patch.original().and_then(|name| name.strip_prefix("a/"));
    let path = tree.join(name.ok_or_else(|| io::Error::other("missing `--- a/PATH` line"))?);
    let patched = diffy::apply(&fs::read_to_string(&path)?, &patch).map_err(io::Error::other)?;
    Ok((path, patched))
}

/// Updates the copy. Unchanged files keep their timestamps, so cargo does not rebuild them.
fn copy(root: &Path) -> io::Result<PathBuf> {
    let listed = Command::new("git")
        .current_dir(root)
        .args([
            "ls-files",
            "-z",
            "--cached",
            "--others",
            "--exclude-standard",
        ])
        .output()?;
    if !listed.status.success() {
        return Err(failed("git ls-files failed", &listed));
    }
    let copy = root.join(COPY);
    let names = String::from_utf8_lossy(&listed.stdout).into_owned();
    let names: Vec<&str> = names.split('\0').filter(|name| !name.is_empty()).collect();
    for name in &names {
        let (from, to) = (root.join(name), copy.join(name));
        // Git lists a deleted file until the deletion is staged.
        let Ok(bytes) = fs::read(&from) else {
            continue;
        };
        if fs::read(&to).ok().as_ref() != Some(&bytes) {
            if let Some(directory) = to.parent() {
                fs::create_dir_all(directory)?;
            }
            fs::write(&to, bytes)?;
        }
    }
    remove_stale(&copy, &copy, &names)?;
    Ok(copy)
}

/// Removes files of the copy that the tree no longer has.
fn remove_stale(copy: &Path, directory: &Path, names: &[&str]) -> io::Result<()> {
    for entry in fs::read_dir(directory)? {
        let path = entry?.path();
        if path.is_dir() {
            remove_stale(copy, &path, names)?;
        } else {
            let name = path.strip_prefix(copy).unwrap_or(&path).to_string_lossy();
            if !names.contains(&&*name) {
                fs::remove_file(&path)?;
            }
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::sample;

    #[test]
    fn consecutive_days_cover_every_fault() {
        let faults = [1, 2, 3, 4, 5];
        let mut seen: Vec<_> = (100..103).flat_map(|day| sample(&faults, day)).collect();
        seen.sort();
        assert!(seen.into_iter().eq(&faults));
    }
}
