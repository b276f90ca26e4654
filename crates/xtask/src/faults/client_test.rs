//! Runs one test of the Python or TypeScript client in the copy of the tree.

use std::path::{Path, PathBuf};
use std::process::{Command, Output};
use std::{env, fmt, fs, io};

use super::failed;
use crate::cargo;

const TYPESCRIPT: &str = "clients/typescript";
/// The only client tests that need a node.
const SHARED_TESTS: &str = "clients/tests/";
/// A fault can make its test hang, which does not count as catching it.
const TIMEOUT_S: &str = "300";

/// Paths are relative to the root of the tree.
pub(super) enum ClientTest {
    Pytest { file: String, name: String },
    Node { file: String, name: String },
}

#[derive(Debug, PartialEq, Eq)]
pub(super) enum Verdict {
    Passed,
    Failed,
}

impl fmt::Display for ClientTest {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Pytest { file, name } => write!(f, "pytest {file}::{name}"),
            Self::Node { file, name } => write!(f, "node {file} {name}"),
        }
    }
}

impl ClientTest {
    /// Parses `FILE::TEST`.
    pub(super) fn pytest(text: &str) -> Option<Self> {
        let (file, name) = text.split_once("::")?;
        let (file, name) = (file.to_owned(), name.to_owned());
        Some(Self::Pytest { file, name })
    }

    /// Parses `FILE NAME OF THE TEST`.
    pub(super) fn node(text: &str) -> Option<Self> {
        let (file, name) = text.split_once(' ')?;
        let (file, name) = (file.to_owned(), name.to_owned());
        Some(Self::Node { file, name })
    }

    pub(super) fn file(&self) -> &str {
        let (Self::Pytest { file, .. } | Self::Node { file, .. }) = self;
        file
    }

    /// Fails if the test did not run to its end.
    pub(super) fn run(&self, root: &Path, copy: &Path) -> io::Result<(Verdict, Output)> {
        let target = root.join(env::var_os("CARGO_TARGET_DIR").unwrap_or("target".into()));
        let pytest = target.join("clients/bin/pytest");
        let modules = root.join(TYPESCRIPT).join("node_modules");
        if !pytest.exists() || !modules.exists() {
            let mut install = Command::new(root.join("scripts/check-clients"));
            succeed("cannot install the clients' tools", install.arg("install"))?;
        }
        link_modules(&modules, copy)?;

        let file = copy.join(self.file());
        let mut command = Command::new("timeout");
        command.args(["--kill-after=5", TIMEOUT_S]);
        // The patched file can have the same size and timestamp as the original.
        command.env("PYTHONDONTWRITEBYTECODE", "1");
        command.env("FERMATA_BIN", self.binary(root, &target)?);
        command.current_dir(copy.join(PathBuf::from_iter(Path::new(self.file()).iter().take(2))));
        match self {
            Self::Pytest { name, .. } => {
                command.arg(pytest).args(["--quiet", "--color=no"]);
                command.arg(format!("{}::{name}", file.display()));
            }
            Self::Node { name, .. } => {
                let mut build = Command::new("node");
                build.current_dir(copy.join(TYPESCRIPT));
                succeed("the client does not build", build.arg("scripts/build.mjs"))?;
                command.args(["node", "--test", "--test-reporter=tap", "--test-force-exit"]);
                command.arg(format!("--test-name-pattern=^{}$", escape_regex(name)));
                command.arg(file);
            }
        }
        let output = command.output()?;
        let text = String::from_utf8_lossy(&output.stdout);
        let verdict = match self {
            Self::Pytest { .. } => pytest_verdict(output.status.code(), &text),
            Self::Node { name, .. } => tap_verdict(name, &text),
        };
        match verdict {
            Some(verdict) => Ok((verdict, output)),
            None => Err(failed(&format!("{self} did not run or finish"), &output)),
        }
    }

    /// The unpatched binary, since the fault is in the client.
    fn binary(&self, root: &Path, target: &Path) -> io::Result<PathBuf> {
        if let Some(given) = env::var_os("FERMATA_BIN") {
            // A name without a directory is looked up in `PATH`.
            return Ok(fs::canonicalize(&given).unwrap_or_else(|_| given.into()));
        }
        if self.file().starts_with(SHARED_TESTS) {
            let mut build = cargo(root, &["build", "--locked"]);
            succeed("cannot build fermata", &mut build)?;
        }
        Ok(target.join("debug/fermata"))
    }
}

/// Node.js also searches parent directories. Inside the copy, the link would be removed as stale.
fn link_modules(modules: &Path, copy: &Path) -> io::Result<()> {
    let link = copy.with_file_name("node_modules");
    if link.is_symlink() {
        fs::remove_file(&link)?;
    }
    std::os::unix::fs::symlink(modules, link)
}

fn succeed(problem: &str, command: &mut Command) -> io::Result<()> {
    let output = command.output()?;
    if output.status.success() {
        return Ok(());
    }
    Err(failed(problem, &output))
}

fn escape_regex(text: &str) -> String {
    let mut escaped = String::new();
    for character in text.chars() {
        if r"\^$.|?*+()[]{}/".contains(character) {
            escaped.push('\\');
        }
        escaped.push(character);
    }
    escaped
}

/// The exit code alone would count a skipped test as passed, and a broken fixture as failed.
fn pytest_verdict(code: Option<i32>, output: &str) -> Option<Verdict> {
    let summary = output.lines().next_back()?;
    match code? {
        0 if summary.contains(" passed") => Some(Verdict::Passed),
        1 if summary.contains(" failed") => Some(Verdict::Failed),
        _ => None,
    }
}

/// A skipped test has a directive after its name, and a file that cannot load is reported by path.
fn tap_verdict(name: &str, output: &str) -> Option<Verdict> {
    let name = name.replace('\\', r"\\").replace('#', r"\#");
    let has_result = |start: &str| {
        let results = output.lines().map(str::trim_start);
        let mut results = results.filter_map(|line| line.strip_prefix(start)?.split_once(" - "));
        results.any(|(_, found)| found == name)
    };
    if has_result("not ok ") {
        return Some(Verdict::Failed);
    }
    has_result("ok ").then_some(Verdict::Passed)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pytest_must_have_run_the_test() {
        for (code, summary, expected) in [
            (0, "1 passed in 0.1s", Some(Verdict::Passed)),
            (1, "1 failed, 1 passed in 0.1s", Some(Verdict::Failed)),
            (0, "1 skipped in 0.1s", None),
            (1, "1 error in 0.1s", None),
            (4, "no tests ran in 0.1s", None),
            (124, "", None),
        ] {
            let output = format!("it failed\n{summary}\n");
            assert_eq!(pytest_verdict(Some(code), &output), expected, "{summary}");
        }
    }

    #[test]
    fn node_must_have_run_the_test() {
        for (output, expected) in [
            ("ok 1 - a - b\nnot ok 2 - a", Some(Verdict::Passed)),
            ("    not ok 1 - a - b", Some(Verdict::Failed)),
            ("ok 1 - a - b # SKIP test name does not match pattern", None),
            ("not ok 1 - /tree/a.test.mjs", None),
        ] {
            assert_eq!(tap_verdict("a - b", output), expected, "{output}");
        }
    }
}
