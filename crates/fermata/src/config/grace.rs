//! The `--grace-s` flag of `worker` and `exec`.

use std::time::Duration;

use super::arguments::number;

#[derive(Clone, Copy, Debug, clap::Args)]
pub(crate) struct GraceArgs {
    /// Time between SIGTERM and SIGKILL when stopping a command
    #[arg(
        long,
        env = "FERMATA_GRACE_S",
        value_name = "SECONDS",
        default_value_t = 10,
        value_parser = number(0..=86_400_u64)
    )]
    grace_s: u64,
}

impl GraceArgs {
    pub(crate) fn time(self) -> Duration {
        Duration::from_secs(self.grace_s)
    }
}
