//! Builds the workspace and finds its binaries and tests.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use serde_json::Value;

use super::groups::Group;
use crate::cargo;

/// Always the whole workspace: selecting packages changes features, which rebuilds dependencies.
const ARGUMENTS: &[&str] = &[
    "build",
    "--locked",
    "--workspace",
    "--bins",
    "--message-format=json-render-diagnostics",
];

/// The targets that a group needs besides the binaries. Clippy checks the other examples.
fn targets(group: Group) -> &'static [&'static str] {
    match group {
        // Unit tests compile each crate a second time, which would double this build.
        Group::Tests => &["--test=integration", "--test=end_to_end"],
        _ if group.has_tests() => &["--tests"],
        Group::Clients => &["--example=check_history"],
        Group::Manual => &["--example=chaos"],
        Group::Upgrade => &["--example=upgrade"],
        Group::Chaos => &["--example=chaos", "--example=vendor"],
        _ => &[],
    }
}

/// `dev` is shared with `cargo run`. `test` optimizes the pool, which pays off in a long run.
pub(super) fn profile() -> String {
    std::env::var("FERMATA_CARGO_PROFILE").unwrap_or_else(|_| "dev".to_owned())
}

#[derive(Default)]
pub(super) struct Build {
    /// Binaries and examples by name.
    binaries: BTreeMap<String, PathBuf>,
    pub(super) tests: Vec<Test>,
}

pub(super) struct Test {
    /// `PACKAGE_DIRECTORY/TARGET NAME`, such as `crates/fermata/integration exec::some_test`.
    pub(super) id: String,
    pub(super) name: String,
    pub(super) is_ignored: bool,
    pub(super) executable: PathBuf,
    pub(super) package_directory: PathBuf,
}

impl Build {
    pub(super) fn run(root: &Path, groups: &[Group]) -> io::Result<Self> {
        println!("== build");
        let root = root.canonicalize()?;
        let mut build = Self::default();
        let mut command = cargo(&root, ARGUMENTS);
        command.args(["--profile", &profile()]);
        let targets = groups.iter().flat_map(|group| targets(*group));
        command.args(targets.collect::<BTreeSet<_>>());
        for line in stdout_of(&mut command)?.lines() {
            let message: Value = serde_json::from_str(line)?;
            let fields = [
                &message["target"]["name"],
                &message["executable"],
                &message["manifest_path"],
            ];
            let [Some(target), Some(executable), Some(manifest)] = fields.map(Value::as_str) else {
                continue;
            };
            if message["profile"]["test"] != true {
                build.binaries.insert(target.to_owned(), executable.into());
                continue;
            }
            let directory = Path::new(manifest).parent().unwrap_or(&root);
            let package = directory.strip_prefix(&root).map_err(io::Error::other)?;
            let ignored = list_tests(executable, &["--ignored"])?;
            let names = list_tests(executable, &[])?;
            build.tests.extend(names.into_iter().map(|name| Test {
                id: format!("{}/{target} {name}", package.display()),
                is_ignored: ignored.contains(&name),
                name,
                executable: executable.into(),
                package_directory: directory.to_owned(),
            }));
        }
        build.tests.sort_by(|a, b| a.id.cmp(&b.id));
        Ok(build)
    }

    pub(super) fn binary(&self, name: &str) -> io::Result<&Path> {
        let path = self.binaries.get(name).map(PathBuf::as_path);
        path.ok_or_else(|| io::Error::other(format!("{name} was not built")))
    }
}

fn list_tests(executable: &str, filter: &[&str]) -> io::Result<Vec<String>> {
    let mut command = Command::new(executable);
    let list = stdout_of(command.args(["--list", "--format=terse"]).args(filter))?;
    let names = list.lines().filter_map(|line| line.strip_suffix(": test"));
    Ok(names.map(str::to_owned).collect())
}

/// Runs a command that must succeed.
pub(super) fn stdout_of(command: &mut Command) -> io::Result<String> {
    let output = command.stderr(Stdio::inherit()).output()?;
    if !output.status.success() {
        let binary = command.get_program().display();
        return Err(io::Error::other(format!(
            "{binary} failed ({})",
            output.status
        )));
    }
    String::from_utf8(output.stdout).map_err(io::Error::other)
}
