//! `verify --changed`: finds the checks of the CI tier that a diff can affect.
//!
//! A path that no rule covers selects every check, so a new directory cannot go unchecked.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::Path;
use std::process::Command;

use super::build::stdout_of;
use super::groups::Group::{
    self, Clients, Dashboard, DocTests, Docs, Format, Lints, Manual, Python, Reference, Scripts,
    Simulation, Tidy, TypeScript,
};
use super::groups::Tier;
use crate::tidy::Tree;

const ALL_CLIENTS: &[Group] = &[Python, TypeScript, Clients, Manual];

/// Prefixes of paths that are not Rust, with their groups and tests. The first match wins.
const RULES: &[(&str, &[Group], &[&str])] = &[
    ("docs/openapi.json", &[Reference, Dashboard], &[]),
    ("docs/", &[Reference, Manual], &[]),
    // The TypeScript package embeds these two.
    (
        "clients/python/src/fermata_client/vendors.json",
        ALL_CLIENTS,
        &[],
    ),
    (
        "clients/python/src/fermata_pytest/node.sh",
        ALL_CLIENTS,
        &[],
    ),
    ("clients/python/", &[Python, Clients, Manual], &[]),
    ("clients/typescript/", &[TypeScript, Clients, Manual], &[]),
    (
        "clients/tests/rates.json",
        &[Python, TypeScript, Dashboard],
        &[],
    ),
    ("clients/tests/", ALL_CLIENTS, &[]),
    (
        "crates/server/dashboard/",
        &[Dashboard],
        &["crates/server/integration dashboard::"],
    ),
    ("deploy/", &[Scripts, Manual], &[]),
    ("scripts/bench/", &[Scripts], &[]),
    (
        "scripts/chaos/",
        &[Scripts, Manual],
        &["tests/end_to_end chaos::"],
    ),
    ("scripts/cluster", &[Scripts, Manual], &[]),
    // `tidy` checks that the patches apply.
    ("tests/faults/", &[], &[]),
];

#[derive(Debug, Default)]
pub(super) struct Affected {
    /// The groups that are not made of single tests.
    pub(super) groups: BTreeSet<Group>,
    /// Prefixes of test ids.
    pub(super) tests: BTreeSet<String>,
}

/// The files that differ from the merge base with `base`, including untracked ones.
/// The default is the upstream branch, or without one the last commit.
pub(super) fn changed_paths(root: &Path, base: Option<&str>) -> io::Result<Vec<String>> {
    let mut upstream = git(root, &["rev-parse", "@{upstream}"]);
    let has_upstream = upstream.output()?.status.success();
    let base = base.unwrap_or(if has_upstream { "@{upstream}" } else { "HEAD" });
    let diff = [
        "diff",
        "-z",
        "--name-only",
        "--no-renames",
        "--merge-base",
        base,
        "--",
    ];
    let untracked = ["ls-files", "-z", "--others", "--exclude-standard"];
    let list = stdout_of(&mut git(root, &diff))? + &stdout_of(&mut git(root, &untracked))?;
    let paths: Vec<_> = list.split_terminator('\0').map(str::to_owned).collect();
    println!("== files changed since {base}: {}", paths.len());
    Ok(paths)
}

fn git(root: &Path, arguments: &[&str]) -> Command {
    let mut command = Command::new("git");
    command.current_dir(root).args(arguments);
    command
}

pub(super) fn affected_by(root: &Path, paths: &[String]) -> io::Result<Affected> {
    let tree = Tree::read(root)?;
    let packages = packages(&tree)?;
    let mut affected = Affected::default();
    affected.groups.insert(Tidy);
    for path in paths {
        affected.add_path(&packages, path);
        let readers = tree.files_containing(&format!("../{path}\""));
        affected
            .tests
            .extend(readers.into_iter().filter_map(tests_in));
    }
    Ok(affected)
}

impl Affected {
    fn add_path(&mut self, packages: &Packages, path: &str) {
        let rule = RULES.iter().find(|(prefix, ..)| path.starts_with(prefix));
        let package = packages
            .keys()
            .find(|directory| path.starts_with(*directory));
        if let Some((_, groups, tests)) = rule {
            self.groups.extend(*groups);
            self.tests.extend(tests.iter().map(|&test| test.to_owned()));
        } else if path.ends_with(".md") {
            self.groups.insert(Manual);
        } else if let Some(&package) = package.filter(|&&package| package != "crates/xtask/") {
            self.groups.extend([Format, Lints]);
            if tests_in(path).is_some() {
                self.tests.insert(package.to_owned());
            } else {
                self.add_package(packages, package);
            }
        } else {
            let groups = Group::up_to(Tier::Ci).into_iter();
            self.groups
                .extend(groups.filter(|group| !group.has_tests()));
            self.tests.insert(String::new());
        }
    }

    /// Adds the checks of a package and of everything that depends on it.
    fn add_package(&mut self, packages: &Packages, directory: &str) {
        self.groups.extend([Docs, DocTests]);
        self.tests.insert(directory.to_owned());
        match directory {
            "crates/fermata/" => {
                self.groups
                    .extend([Reference, Dashboard, TypeScript, Clients, Manual]);
                self.tests.insert("tests/".to_owned());
            }
            "crates/sim/" => self.groups.extend([Simulation]),
            // The README's chaos script runs this package's example.
            "tests/" => self.groups.extend([Manual]),
            _ => {}
        }
        let name = packages[directory]["package"]["name"]
            .as_str()
            .unwrap_or_default();
        for (dependent, manifest) in packages {
            let lists = |section| {
                manifest
                    .get(section)
                    .and_then(|list| list.get(name))
                    .is_some()
            };
            if lists("dependencies") {
                self.add_package(packages, dependent);
            } else if lists("dev-dependencies") {
                self.tests.insert((*dependent).to_owned());
            }
        }
    }
}

/// Manifests by directory, such as `crates/pool/`.
type Packages<'a> = BTreeMap<&'a str, toml::Table>;

fn packages(tree: &Tree) -> io::Result<Packages<'_>> {
    let mut packages = Packages::new();
    for (path, text) in &tree.manifests {
        let manifest: toml::Table = toml::from_str(text).map_err(io::Error::other)?;
        if manifest.contains_key("package") {
            packages.insert(path.trim_end_matches("Cargo.toml"), manifest);
        }
    }
    Ok(packages)
}

/// The prefix of the ids of the tests in a file, if it belongs to an integration test target.
fn tests_in(path: &str) -> Option<String> {
    let (package, file) = path.strip_suffix(".rs")?.split_once("/tests/")?;
    let (target, module) = file.trim_end_matches("/mod").split_once('/')?;
    let is_source = package.contains("/src");
    (!is_source).then(|| format!("{package}/{target} {}::", module.replace('/', "::")))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn affected(path: &str) -> (Vec<Group>, Vec<String>) {
        let affected = affected_by(&crate::root(), &[path.to_owned()]).unwrap();
        (
            Vec::from_iter(affected.groups),
            Vec::from_iter(affected.tests),
        )
    }

    #[test]
    fn rules_name_existing_paths() {
        for (prefix, ..) in RULES {
            assert!(crate::root().join(prefix).exists(), "{prefix}");
        }
    }

    #[test]
    fn client_selects_no_rust_test() {
        let expected = (vec![Tidy, TypeScript, Clients, Manual], vec![]);
        assert_eq!(affected("clients/typescript/src/index.ts"), expected);
    }

    #[test]
    fn page_selects_the_tests_that_read_it() {
        let (groups, tests) = affected("docs/reference/routes.md");
        assert_eq!(groups, [Tidy, Reference, Manual]);
        assert_eq!(tests, ["crates/server/integration auth::roles::"]);
    }

    #[test]
    fn source_selects_its_dependents() {
        let (groups, tests) = affected("crates/supervisor/src/lib.rs");
        assert_eq!(tests, ["crates/fermata/", "crates/supervisor/", "tests/"]);
        assert!(groups.contains(&Dashboard) && !groups.contains(&Simulation));
        assert!(
            affected("crates/calendar/src/lib.rs")
                .0
                .contains(&Simulation)
        );
    }

    #[test]
    fn test_file_selects_only_its_package() {
        let (groups, tests) = affected("crates/api/tests/integration/main.rs");
        assert_eq!(groups, [Format, Tidy, Lints]);
        assert_eq!(tests, ["crates/api/"]);
    }

    #[test]
    fn other_paths_select_everything() {
        let mut all = Group::up_to(Tier::Ci);
        all.retain(|group| !group.has_tests());
        for path in ["Cargo.lock", "new/file", "crates/xtask/src/main.rs"] {
            assert_eq!(affected(path), (all.clone(), vec![String::new()]));
        }
    }

    #[test]
    #[ignore = "needs git"]
    fn diff_has_commits_renames_and_untracked_files() {
        let directory = tempfile::tempdir().unwrap();
        let script = "git init; git config user.name test; git config user.email test@example.com
            commit() { echo $1 > $1; git add .; git commit --no-gpg-sign --no-verify -m $1; }
            commit same; commit old; commit added; git mv old renamed; touch 'not tracked'";
        stdout_of(
            Command::new("sh")
                .args(["-ec", script])
                .current_dir(&directory),
        )
        .unwrap();
        let paths = |base| changed_paths(directory.path(), base);
        assert_eq!(paths(None).unwrap(), ["old", "renamed", "not tracked"]);
        assert_eq!(paths(Some("HEAD~")).unwrap()[0], "added");
        assert!(paths(Some("unknown")).is_err());
    }
}
