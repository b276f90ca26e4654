//! The environment variables that tests see.

use std::env;
use std::ffi::OsStr;
use std::process::Command;

/// Variables that locate files or reproduce a run.
const INHERITED: &[&str] = &[
    "PATH",
    "HOME",
    "TMPDIR",
    "LD_LIBRARY_PATH",
    "RUST_BACKTRACE",
    "FERMATA_SEED",
    "FERMATA_MODEL_SEED",
    "FERMATA_MODEL_CASES",
    "FERMATA_FAMILY_SEEDS",
];

const FIXED: [(&str, &str); 3] = [("TZ", "UTC"), ("LC_ALL", "C"), ("SHELL", "/bin/sh")];

/// A command that inherits only the variables in [`INHERITED`].
pub(super) fn for_test(binary: impl AsRef<OsStr>) -> Command {
    filtered(binary, |_| false)
}

/// A command that also runs cargo, which may need the user's proxy and toolchain settings.
pub(super) fn for_build_and_test(binary: impl AsRef<OsStr>) -> Command {
    filtered(binary, |name| {
        !(name.starts_with("FERMATA_")
            || name.starts_with("RUST_TEST_")
            || name == "RUST_LOG"
            || crate::is_package_variable(name))
    })
}

fn filtered(binary: impl AsRef<OsStr>, also_keep: fn(&str) -> bool) -> Command {
    let keep = |name: &str| INHERITED.contains(&name) || also_keep(name);
    let kept = env::vars_os().filter(|(name, _)| name.to_str().is_some_and(keep));
    let mut command = Command::new(binary);
    command.env_clear().envs(kept).envs(FIXED);
    command
}
