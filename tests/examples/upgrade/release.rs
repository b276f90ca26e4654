//! The release that the test upgrades from, and how it differs from the others.

pub(crate) struct Release {
    pub(crate) version: &'static str,
    /// The newest format that it supports.
    pub(crate) format: u32,
    /// The flags of a node that is rolled back. Release 0.1.0 rejects `--hold-format`.
    pub(crate) rollback_flags: &'static [&'static str],
    /// Part of its error about a log in a newer format. `FORMAT` stands for the number.
    pub(crate) newer_log_error: &'static str,
    /// Part of its error about a snapshot in a newer format, likewise.
    pub(crate) newer_snapshot_error: &'static str,
}

static RELEASES: [Release; 7] = [
    Release {
        version: "0.1.0",
        format: 1,
        rollback_flags: &[],
        newer_log_error: "has the format FORMAT",
        newer_snapshot_error: "written by a newer one",
    },
    Release {
        version: "0.2.0",
        format: 2,
        rollback_flags: &["--hold-format"],
        newer_log_error: "has format FORMAT",
        newer_snapshot_error: "has format FORMAT",
    },
    Release {
        version: "0.3.0",
        format: 3,
        rollback_flags: &["--hold-format"],
        newer_log_error: "has format FORMAT",
        newer_snapshot_error: "has format FORMAT",
    },
    Release {
        version: "0.4.0",
        format: 4,
        rollback_flags: &["--hold-format"],
        newer_log_error: "has format FORMAT",
        newer_snapshot_error: "has format FORMAT",
    },
    Release {
        version: "0.5.0",
        format: 5,
        rollback_flags: &["--hold-format"],
        newer_log_error: "has format FORMAT",
        newer_snapshot_error: "has format FORMAT",
    },
    Release {
        version: "0.6.0",
        format: 6,
        rollback_flags: &["--hold-format"],
        newer_log_error: "has format FORMAT",
        newer_snapshot_error: "has format FORMAT",
    },
    Release {
        version: "0.7.0",
        format: 7,
        rollback_flags: &["--hold-format"],
        newer_log_error: "has format FORMAT",
        newer_snapshot_error: "has format FORMAT",
    },
];

impl Release {
    /// The release that the program's argument names.
    pub(crate) fn under_test() -> &'static Self {
        let version = std::env::args().nth(1).unwrap_or_default();
        let release = RELEASES.iter().find(|release| release.version == version);
        release.expect("the argument must name a release; run scripts/upgrade-test")
    }

    /// Costs, tenants, large counts and `inherit_rates`.
    pub(crate) fn has_quotas(&self) -> bool {
        self.format >= 2
    }

    pub(crate) fn has_named_quotas(&self) -> bool {
        self.format >= 3
    }

    pub(crate) fn has_api_keys(&self) -> bool {
        self.format >= 2
    }

    pub(crate) fn has_audit_values(&self) -> bool {
        self.format >= 2
    }

    pub(crate) fn has_upgrade_route(&self) -> bool {
        self.format >= 2
    }
}
