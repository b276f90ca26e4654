//! The arguments of `verify`: which groups run, and which of their tests.

use std::io;

use super::groups::{Group, Tier};
use super::{changes, process, test_lists};

#[derive(Debug, PartialEq)]
pub(crate) struct Selection {
    pub(super) groups: Vec<Group>,
    /// If there are any, only tests whose id contains one of them run.
    pub(super) names: Vec<String>,
    /// If there are any, only tests whose id starts with one of them run.
    prefixes: Vec<String>,
}

impl Selection {
    /// Parses `--changed [REV]` or `[NAME...] [--standard | --full | --only GROUP...]`.
    pub(crate) fn parse(arguments: &[&str]) -> Result<Self, String> {
        let count = arguments.iter().take_while(|it| !it.starts_with('-'));
        let (names, options) = arguments.split_at(count.count());
        let mut groups = match options {
            [] if names.is_empty() => Group::up_to(Tier::Quick),
            [] | ["--standard"] => Group::up_to(Tier::Standard),
            ["--changed", base @ ..] if names.is_empty() && base.len() <= 1 => {
                let selection = Self::changed(base.first().copied());
                return selection.map_err(|error| format!("--changed: {error}"));
            }
            ["--full"] => Group::up_to(Tier::Full),
            ["--only", groups @ ..] if !groups.is_empty() => Group::named(groups)?,
            _ => {
                let allowed = "--standard, --full and --only GROUP...";
                return Err(format!(
                    "verify takes --changed [REV], or test names and then one of {allowed}"
                ));
            }
        };
        if !names.is_empty() {
            groups.retain(|group| group.has_tests());
            if groups.is_empty() {
                return Err("--only: none of these groups has tests to select by name".to_owned());
            }
        }
        let names = names.iter().map(|&name| name.to_owned()).collect();
        Ok(Self {
            groups,
            names,
            prefixes: Vec::new(),
        })
    }

    fn changed(base: Option<&str>) -> io::Result<Self> {
        let root = crate::root();
        let affected = changes::affected_by(&root, &changes::changed_paths(&root, base)?)?;
        let mut groups = Group::up_to(Tier::Ci);
        groups.retain(|group| match group {
            Group::Root if !process::is_root() => false,
            _ if group.has_tests() => !affected.tests.is_empty(),
            _ => affected.groups.contains(group),
        });
        let prefixes = affected.tests.into_iter().collect();
        Ok(Self {
            groups,
            names: Vec::new(),
            prefixes,
        })
    }

    pub(super) fn matches(&self, id: &str) -> bool {
        let selects_all = self.names.is_empty() && self.prefixes.is_empty();
        selects_all
            || self.names.iter().any(|name| id.contains(name))
            || self.prefixes.iter().any(|prefix| id.starts_with(prefix))
    }

    /// Fails if a name selects no test, so that a misspelt name cannot pass.
    pub(super) fn check_names(&self, ids: &[&str]) -> Result<(), String> {
        for name in &self.names {
            let matching = ids.iter().filter(|id| id.contains(name));
            let groups: Vec<Group> = matching.map(|id| test_lists::group(id)).collect();
            if !groups.iter().any(|group| self.groups.contains(group)) {
                return Err(match groups.first() {
                    Some(group) => format!("{name:?} needs `--only {}`", group.name()),
                    None => format!("no test name contains {name:?}"),
                });
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::{Group, Selection, Tier, test_lists};

    fn groups(arguments: &[&str]) -> Vec<Group> {
        Selection::parse(arguments).unwrap().groups
    }

    #[test]
    fn options_select_groups() {
        assert_eq!(groups(&["--full"]), Group::ALL);
        let selected = groups(&["--only", "root", "tidy", "root"]);
        assert_eq!(selected, [Group::Tidy, Group::Root]);
        let error = Selection::parse(&["--only", "rot"]).unwrap_err();
        assert!(error.contains("\"rot\"; expected format, tidy"), "{error}");
        assert!(Selection::parse(&["--only"]).is_err());
        assert!(Selection::parse(&["--full", "root"]).is_err());
    }

    #[test]
    fn names_select_tests_and_no_other_checks() {
        let selection = Selection::parse(&["exec::", "pool/"]).unwrap();
        assert_eq!(
            selection.groups,
            [Group::Tests, Group::SlowTests, Group::EndToEnd]
        );
        assert!(selection.matches("crates/pool/integration new"));
        assert!(!selection.matches("crates/api/integration new"));
        assert_eq!(groups(&["new", "--only", "root", "tidy"]), [Group::Root]);
        assert!(Selection::parse(&["new", "--only", "tidy"]).is_err());
    }

    #[test]
    fn name_that_selects_nothing_is_an_error() {
        let ids = ["tests/end_to_end clocks::new", "crates/api/integration new"];
        let check = |name| Selection::parse(&["api", name]).unwrap().check_names(&ids);
        assert_eq!(check("new"), Ok(()));
        assert!(check("clocks").unwrap_err().contains("--only tools"));
        assert!(check("old").unwrap_err().contains("no test name"));
    }

    #[test]
    fn unlisted_tests_need_no_option_or_the_standard_tier() {
        let (quick, standard) = (groups(&[]), groups(&["--standard"]));
        assert!(quick.contains(&test_lists::group("crates/new/integration test")));
        assert_eq!(test_lists::group("crates/new/new test"), Group::SlowTests);
        assert!(standard.contains(&test_lists::group("tests/new test")));
        assert!(!standard.contains(&test_lists::group("tests/end_to_end peer_partitions::new")));
    }

    #[test]
    fn ci_runs_each_of_its_groups_once() {
        let script = std::fs::read_to_string(crate::root().join(".ci/run")).unwrap();
        let script = script.replace("\\\n", " ");
        let runs = script
            .lines()
            .filter_map(|line| line.strip_prefix("cargo xtask verify"));
        let mut covered: Vec<_> = runs
            .flat_map(|options| groups(&options.split_whitespace().collect::<Vec<_>>()))
            .collect();
        covered.sort();
        assert_eq!(covered, Group::up_to(Tier::Ci));
    }
}
