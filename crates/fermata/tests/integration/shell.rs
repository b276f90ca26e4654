//! Runs the `sh` blocks of a documentation page.

use std::path::Path;
use std::process::Stdio;
use std::time::Duration;

use rustix::process::{Pid, Signal, kill_process_group};
use serde_json::Value;
use tokio::io::{AsyncBufReadExt, BufReader};
use tokio::process::{Child, ChildStdout, Command};
use tokio::time::timeout;

const DEADLINE: Duration = Duration::from_secs(60);

/// Section heading and script, in page order.
pub(crate) fn blocks(page: &str) -> Vec<(&str, &str)> {
    let mut blocks = Vec::new();
    for section in page.split("\n## ") {
        let heading = section.lines().next().expect("a heading");
        for block in section.split("```sh\n").skip(1) {
            let (script, _) = block.split_once("\n```").expect("a closing fence");
            blocks.push((heading, script));
        }
    }
    blocks
}

/// A running block. Dropping it kills its process group, so a failed test leaves no process behind.
pub(crate) struct Shell {
    child: Child,
    stdout: BufReader<ChildStdout>,
}

impl Shell {
    /// Runs the script in a clean environment, with the binary on its path.
    pub(crate) fn spawn(script: &str, directory: &Path, url: Option<&str>) -> Self {
        println!("$ {script}");
        let binary = Path::new(env!("CARGO_BIN_EXE_fermata"));
        let mut path = binary.parent().expect("a directory").as_os_str().to_owned();
        path.push(":");
        path.push(std::env::var_os("PATH").unwrap_or_else(|| "/usr/bin:/bin".into()));
        let mut child = Command::new("sh")
            .args(["-ec", script])
            .current_dir(directory)
            .env_clear()
            .env("PATH", path)
            .env("TMPDIR", directory)
            .env("FERMATA_OUTPUT", "json")
            .env("FERMATA_LOG", "warn")
            .envs(url.map(|url| ("FERMATA_URL", url)))
            .stdin(Stdio::null())
            .stdout(Stdio::piped())
            .process_group(0)
            .spawn()
            .expect("sh starts");
        let stdout = BufReader::new(child.stdout.take().expect("a pipe"));
        Self { child, stdout }
    }

    pub(crate) async fn read_json(&mut self) -> Value {
        let mut output = String::new();
        loop {
            let read = timeout(DEADLINE, self.stdout.read_line(&mut output)).await;
            let bytes = read.expect("output in time").expect("UTF-8 output");
            assert_ne!(bytes, 0, "the command exited after printing {output:?}");
            if let Ok(value) = serde_json::from_str(&output) {
                return value;
            }
        }
    }

    pub(crate) fn signal(&self, signal: Signal) {
        // A reaped child has no ID, so a reused process ID is never signalled.
        let id = self.child.id();
        if let Some(group) = id.and_then(|id| Pid::from_raw(id.cast_signed())) {
            let _ = kill_process_group(group, signal);
        }
    }
}

impl Drop for Shell {
    fn drop(&mut self) {
        self.signal(Signal::KILL);
    }
}
