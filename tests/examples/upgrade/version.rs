//! The two binaries under test.

use std::path::{Path, PathBuf};

use fermata_e2e::DEADLINE;
use serde_json::Value;
use tokio::process::Command;

#[derive(Clone, Copy, Debug)]
pub(crate) enum Version {
    Released,
    Current,
}

impl Version {
    pub(crate) fn binary(self) -> PathBuf {
        match self {
            Self::Released => std::env::var_os("FERMATA_RELEASED_BIN")
                .expect("FERMATA_RELEASED_BIN is not set; run scripts/upgrade-test")
                .into(),
            Self::Current => fermata_e2e::binary(),
        }
    }

    /// Runs a client command. Returns stdout, or a description of the failure with stderr.
    pub(crate) async fn run(self, urls: &[String], args: &[&str]) -> Result<String, String> {
        let mut command = Command::new(self.binary());
        command.args(args).env("FERMATA_URL", urls.join(","));
        command.env("FERMATA_DEADLINE_S", DEADLINE.as_secs().to_string());
        output(command).await
    }

    /// Returns the report of `fermata inspect` on a stopped node's data directory.
    pub(crate) async fn inspect(self, data: &Path) -> Value {
        let mut command = Command::new(self.binary());
        command.args(["inspect", "--output", "json"]).arg(data);
        let report = output(command).await.expect("the directory is intact");
        serde_json::from_str(&report).expect("the report is JSON")
    }
}

async fn output(mut command: Command) -> Result<String, String> {
    let running = command.kill_on_drop(true).output();
    let Ok(output) = tokio::time::timeout(4 * DEADLINE, running).await else {
        panic!("{:?} timed out", command.as_std());
    };
    let output = output.expect("the binary runs");
    if output.status.success() {
        return Ok(String::from_utf8_lossy(&output.stdout).into_owned());
    }
    let stderr = String::from_utf8_lossy(&output.stderr);
    Err(format!(
        "{:?}: {}: {stderr}",
        command.as_std(),
        output.status
    ))
}
