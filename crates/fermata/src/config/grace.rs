//! The `--grace-s` flag of `worker` and `exec`.

use std::time::Duration;

use super::duration::seconds;

#[derive(Clone, Copy, Debug, clap::Args)]
pub(crate) struct GraceArgs {
    /// Time between SIGTERM and SIGKILL when stopping a command
    #[arg(
        long,
        env = "FERMATA_GRACE_S",
        visible_alias = "grace",
        value_name = "DURATION",
        default_value_t = 10,
        value_parser = seconds(0..=86_400)
    )]
    grace_s: u64,
}

impl GraceArgs {
    pub(crate) fn time(self) -> Duration {
        Duration::from_secs(self.grace_s)
    }
}
