//! The groups of checks and their tiers.

/// Each tier also runs the groups of the ones before it.
#[derive(Clone, Copy, PartialEq, PartialOrd)]
pub(super) enum Tier {
    Quick,
    /// Needs only Rust.
    Standard,
    /// What `.ci/run` runs.
    Ci,
    Full,
}

/// A set of checks that can run on its own.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Group {
    Format,
    Tidy,
    Lints,
    Docs,
    Tests,
    SlowTests,
    EndToEnd,
    DocTests,
    Simulation,
    Tools,
    Root,
    Scripts,
    Reference,
    Dashboard,
    Python,
    TypeScript,
    Clients,
    Manual,
    Upgrade,
    FaultSample,
    Integrations,
    MacOs,
    Seeds,
    Chaos,
    Replay,
    Faults,
}

impl Group {
    pub(crate) const ALL: &[Self] = &[
        Self::Format,
        Self::Tidy,
        Self::Lints,
        Self::Docs,
        Self::Tests,
        Self::SlowTests,
        Self::EndToEnd,
        Self::DocTests,
        Self::Simulation,
        Self::Tools,
        Self::Root,
        Self::Scripts,
        Self::Reference,
        Self::Dashboard,
        Self::Python,
        Self::TypeScript,
        Self::Clients,
        Self::Manual,
        Self::Upgrade,
        Self::FaultSample,
        Self::Integrations,
        Self::MacOs,
        Self::Seeds,
        Self::Chaos,
        Self::Replay,
        Self::Faults,
    ];

    /// The name and the description.
    fn describe(self) -> (&'static str, &'static str) {
        match self {
            Self::Format => ("format", "rustfmt"),
            Self::Tidy => ("tidy", "import, layout, size, link and test rules"),
            Self::Lints => ("lints", "clippy"),
            Self::Docs => ("docs", "rustdoc warnings"),
            Self::Tests => ("tests", "quick integration tests, and a few end-to-end"),
            Self::SlowTests => ("slow-tests", "unit tests, and the slow integration tests"),
            Self::EndToEnd => ("end-to-end", "clusters of real processes"),
            Self::DocTests => ("doc-tests", "examples in doc comments"),
            Self::Simulation => ("simulation", "7 simulation seeds"),
            Self::Tools => (
                "tools",
                "tests that need strace, faketime, script, openssl, nginx, curl, git or tzdata",
            ),
            Self::Root => ("root", "tests that need root, with ip, mount or strace"),
            Self::Scripts => ("scripts", "ruff, mypy and shellcheck"),
            Self::Reference => ("reference", "the generated docs are current (python3)"),
            Self::Dashboard => ("dashboard", "lints and browser tests (npm, chromium)"),
            Self::Python => ("python", "lints and unit tests of the Python client"),
            Self::TypeScript => ("typescript", "the same for the TypeScript client"),
            Self::Clients => ("clients", "both clients against real nodes (python3, npm)"),
            Self::Manual => (
                "manual",
                "the manual's examples (python3, npm, redis-server)",
            ),
            Self::Upgrade => ("upgrade", "a rolling upgrade (git history)"),
            Self::FaultSample => ("fault-sample", "today's sample of the planted faults"),
            Self::Integrations => (
                "integrations",
                "deployment, monitoring, OpenAPI and release checks",
            ),
            Self::MacOs => ("macos", "the binary compiles for macOS (cargo-zigbuild)"),
            Self::Seeds => ("seeds", "570 more simulation seeds"),
            Self::Chaos => ("chaos", "chaos scripts (root, ip, mount, strace, faketime)"),
            Self::Replay => ("replay", "random logs on each released pool (git history)"),
            Self::Faults => ("faults", "planted faults (git, strace, Python, Node.js)"),
        }
    }

    pub(super) fn name(self) -> &'static str {
        self.describe().0
    }

    pub(crate) fn print(self) {
        let (name, description) = self.describe();
        println!("  {name:<14}{description}");
    }

    fn tier(self) -> Tier {
        match self {
            Self::Format | Self::Tidy | Self::Tests => Tier::Quick,
            Self::Lints
            | Self::Docs
            | Self::SlowTests
            | Self::EndToEnd
            | Self::DocTests
            | Self::Simulation => Tier::Standard,
            Self::Tools
            | Self::Root
            | Self::Scripts
            | Self::Reference
            | Self::Dashboard
            | Self::Python
            | Self::TypeScript
            | Self::Clients
            | Self::Manual
            | Self::Upgrade
            | Self::FaultSample => Tier::Ci,
            Self::Integrations
            | Self::MacOs
            | Self::Seeds
            | Self::Chaos
            | Self::Replay
            | Self::Faults => Tier::Full,
        }
    }

    /// Whether it consists of single Rust tests.
    pub(super) fn has_tests(self) -> bool {
        matches!(
            self,
            Self::Tests | Self::SlowTests | Self::EndToEnd | Self::Tools | Self::Root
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
                | Self::Python
                | Self::MacOs
                | Self::Seeds
        )
    }

    pub(super) fn up_to(tier: Tier) -> Vec<Self> {
        let all = Self::ALL.iter().copied();
        all.filter(|group| group.tier() <= tier).collect()
    }

    pub(super) fn named(names: &[&str]) -> Result<Vec<Self>, String> {
        let all = Self::ALL.iter().copied();
        let known: Vec<_> = all.clone().map(Self::name).collect();
        if let Some(name) = names.iter().find(|name| !known.contains(name)) {
            let known = known.join(", ");
            return Err(format!("--only: unknown group {name:?}; expected {known}"));
        }
        Ok(all.filter(|group| names.contains(&group.name())).collect())
    }
}
