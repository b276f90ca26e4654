//! The groups of checks, and the group that each test belongs to.

/// A set of checks that can run on its own.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Group {
    Format,
    Tidy,
    Lints,
    Docs,
    Tests,
    EndToEnd,
    DocTests,
    Simulation,
    Cases,
    Tools,
    Root,
    Scripts,
    Dashboard,
    Clients,
    Integrations,
    Seeds,
    Chaos,
    Upgrade,
    Semver,
    Faults,
}

/// Tests that need more than Rust, by prefix of the test id. Unlisted tests are in the default tier.
/// Exactly these tests must be `#[ignore]`d, so that plain `cargo test` passes for any user.
pub(super) const REQUIREMENTS: &[(Group, &[&str])] = &[
    (
        Group::Tools,
        &[
            // strace
            "crates/replica/integration store::fsync::writes_are_synced",
            // tzdata
            "crates/calendar/integration periods::periods_agree_with_jiff_in_every_zone",
            // faketime
            "tests/end_to_end clocks::",
            "tests/end_to_end chaos::clock_steps",
            // openssl, curl
            "crates/fermata/integration certificates::running_node_",
            "crates/fermata/integration certificates::certificates_are",
            // nginx, curl
            "crates/server/integration reverse_proxy::",
            // script
            "crates/fermata/integration exec::terminal_",
        ],
    ),
    (
        Group::Root,
        &[
            // Network namespaces
            "tests/end_to_end peer_partitions::",
            "tests/end_to_end worker_partition::",
            "tests/end_to_end chaos::cut_",
            // Mounts
            "tests/end_to_end chaos::full_disk",
            "tests/end_to_end store::read_only_directory",
            "tests/end_to_end store::full_disk",
            "tests/end_to_end store::f24_",
            // strace attached to a running process, which many distributions reserve for root
            "tests/end_to_end chaos::slow_disk",
            "tests/end_to_end store::failed_sync",
            "tests/end_to_end store::launch_is_acknowledged_only_after",
        ],
    ),
];

impl Group {
    pub(crate) const ALL: &[Self] = &[
        Self::Format,
        Self::Tidy,
        Self::Lints,
        Self::Docs,
        Self::Tests,
        Self::EndToEnd,
        Self::DocTests,
        Self::Simulation,
        Self::Cases,
        Self::Tools,
        Self::Root,
        Self::Scripts,
        Self::Dashboard,
        Self::Clients,
        Self::Integrations,
        Self::Seeds,
        Self::Chaos,
        Self::Upgrade,
        Self::Semver,
        Self::Faults,
    ];

    /// The name and the description.
    fn describe(self) -> (&'static str, &'static str) {
        match self {
            Self::Format => ("format", "rustfmt"),
            Self::Tidy => ("tidy", "import, layout, size, link and test rules"),
            Self::Lints => ("lints", "clippy"),
            Self::Docs => ("docs", "rustdoc warnings"),
            Self::Tests => ("tests", "unit and integration tests"),
            Self::EndToEnd => ("end-to-end", "clusters of real processes"),
            Self::DocTests => ("doc-tests", "examples in doc comments"),
            Self::Simulation => ("simulation", "7 simulation seeds"),
            Self::Cases => ("cases", "JSON scenarios of the pool, on every format"),
            Self::Tools => (
                "tools",
                "tests that need strace, faketime, script, openssl, nginx, curl or tzdata",
            ),
            Self::Root => ("root", "tests that need root, with ip, mount or strace"),
            Self::Scripts => ("scripts", "ruff, mypy and shellcheck"),
            Self::Dashboard => ("dashboard", "lints and browser tests (npm, chromium)"),
            Self::Clients => (
                "clients",
                "all Python and TypeScript client tests (python3, npm, redis-server)",
            ),
            Self::Integrations => ("integrations", "deployment, monitoring and OpenAPI checks"),
            Self::Seeds => ("seeds", "400 more simulation seeds"),
            Self::Chaos => ("chaos", "chaos scripts (root, ip, mount, strace, faketime)"),
            Self::Upgrade => ("upgrade", "upgrades from both releases (git history)"),
            Self::Semver => (
                "semver",
                "Rust API breaks (cargo-semver-checks, git history)",
            ),
            Self::Faults => ("faults", "planted faults (git, strace)"),
        }
    }

    pub(super) fn name(self) -> &'static str {
        self.describe().0
    }

    pub(crate) fn print(self) {
        let (name, description) = self.describe();
        println!("  {name:<14}{description}");
    }

    fn is_default(self) -> bool {
        !matches!(
            self,
            Self::Tools
                | Self::Root
                | Self::Scripts
                | Self::Dashboard
                | Self::Clients
                | Self::Integrations
                | Self::Seeds
                | Self::Chaos
                | Self::Upgrade
                | Self::Semver
                | Self::Faults
        )
    }

    pub(super) fn needs_build(self) -> bool {
        !matches!(
            self,
            Self::Format
                | Self::Tidy
                | Self::Lints
                | Self::Docs
                | Self::Scripts
                | Self::Seeds
                | Self::Semver
        )
    }

    /// Parses the options of `verify`.
    pub(crate) fn select(options: &[&str]) -> Result<Vec<Self>, String> {
        let all = Self::ALL.iter().copied();
        match options {
            [] => Ok(all.filter(|group| group.is_default()).collect()),
            ["--full"] => Ok(all.collect()),
            ["--only", names @ ..] if !names.is_empty() => {
                let known: Vec<_> = all.clone().map(Self::name).collect();
                if let Some(name) = names.iter().find(|name| !known.contains(name)) {
                    let known = known.join(", ");
                    return Err(format!("--only: unknown group {name:?}; expected {known}"));
                }
                Ok(all.filter(|group| names.contains(&group.name())).collect())
            }
            _ => Err("verify takes one of --full, --list and --only GROUP...".to_owned()),
        }
    }

    pub(super) fn of_test(id: &str) -> Self {
        match REQUIREMENTS
            .iter()
            .find(|(_, prefixes)| has_prefix(id, prefixes))
        {
            Some((group, _)) => *group,
            None if id.starts_with("tests/") => Self::EndToEnd,
            None => Self::Tests,
        }
    }
}

/// Fails unless a test is ignored exactly if [`REQUIREMENTS`] lists it.
pub(super) fn check_ignored(id: &str, is_ignored: bool) -> Result<(), String> {
    let mut lists = REQUIREMENTS.iter();
    match (
        is_ignored,
        lists.any(|(_, prefixes)| has_prefix(id, prefixes)),
    ) {
        (true, false) => Err(format!("{id} is ignored, but is not in REQUIREMENTS")),
        (false, true) => Err(format!("{id} is in REQUIREMENTS, but is not ignored")),
        _ => Ok(()),
    }
}

pub(super) fn has_prefix(id: &str, prefixes: &[&str]) -> bool {
    prefixes.iter().any(|prefix| id.starts_with(prefix))
}

#[cfg(test)]
mod tests {
    use super::{Group, REQUIREMENTS, check_ignored};

    #[test]
    fn options_select_groups() {
        assert_eq!(Group::select(&["--full"]).unwrap(), Group::ALL);
        let selected = Group::select(&["--only", "root", "tidy", "root"]);
        assert_eq!(selected.unwrap(), [Group::Tidy, Group::Root]);
        let error = Group::select(&["--only", "rot"]).unwrap_err();
        assert!(error.contains("\"rot\"; expected format, tidy"), "{error}");
        assert!(Group::select(&["--only"]).is_err());
        assert!(Group::select(&["--full", "root"]).is_err());
    }

    #[test]
    fn unlisted_tests_are_in_the_default_tier() {
        let default = Group::select(&[]).unwrap();
        for id in ["crates/new/target test", "tests/new test"] {
            assert!(default.contains(&Group::of_test(id)), "{id}");
        }
        assert!(!default.contains(&Group::of_test("tests/end_to_end peer_partitions::new")));
    }

    #[test]
    fn ignored_tests_must_match_requirements() {
        let (listed, unlisted) = ("tests/end_to_end clocks::new", "tests/end_to_end new");
        assert!(check_ignored(listed, true).is_ok());
        assert!(check_ignored(unlisted, false).is_ok());
        assert!(check_ignored(listed, false).is_err());
        assert!(check_ignored(unlisted, true).is_err());
    }

    #[test]
    fn ci_runs_every_group_that_has_tests() {
        let script = std::fs::read_to_string(crate::root().join(".ci/run")).unwrap();
        let runs = script
            .lines()
            .filter_map(|line| line.strip_prefix("cargo xtask verify"));
        let options = runs.map(|options| options.split_whitespace().collect::<Vec<_>>());
        let covered: Vec<_> = options
            .flat_map(|options| Group::select(&options).unwrap())
            .collect();
        let listed = REQUIREMENTS.iter().map(|(group, _)| *group);
        let unlisted = [
            Group::Tests,
            Group::EndToEnd,
            Group::Dashboard,
            Group::Clients,
        ];
        for group in listed.chain(unlisted) {
            assert!(covered.contains(&group), ".ci/run omits {group:?}");
        }
    }
}
