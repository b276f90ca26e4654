//! Chooses how a command's descendants are tracked.

use std::sync::LazyLock;

/// Selects [`Backend::ProcessGroups`] on Linux, so that it can be tested there. Helpers inherit it.
const PORTABLE_VARIABLE: &str = "FERMATA_PORTABLE_SUPERVISOR";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Backend {
    /// Adopts orphans and finds descendants in `/proc`, so none escapes. Linux only.
    Subreaper,
    /// Uses only POSIX interfaces. A descendant that leaves the command's process group escapes.
    ProcessGroups,
}

pub(crate) fn backend() -> Backend {
    static BACKEND: LazyLock<Backend> = LazyLock::new(|| {
        let is_requested = std::env::var_os(PORTABLE_VARIABLE).is_some_and(|value| value == "1");
        if cfg!(target_os = "linux") && !is_requested {
            Backend::Subreaper
        } else {
            Backend::ProcessGroups
        }
    });
    *BACKEND
}
