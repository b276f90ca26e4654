//! Reads a command's output into its job's log, and echoes it if asked to.

use std::time::Duration;

use fermata_client::worker::JobLog;
use fermata_supervisor::TERMINATED_NOTICE;
use tokio::io::AsyncReadExt;
use tokio::net::unix::pipe::Receiver;
use tokio::time::timeout;

use super::echo::JobEcho;

/// How long to read output after the command exits. A process that the reaper could not kill may
/// hold the pipe open forever.
const OUTPUT_WAIT_MAX: Duration = Duration::from_secs(1);
const READ_BYTES: usize = 16 * 1024;

pub(super) struct Tail {
    output: Receiver,
    echo: Option<JobEcho>,
    log: JobLog,
    /// What may be the beginning of a character, or of the reaper's notice.
    withheld: Vec<u8>,
    has_exited: bool,
    pub(super) is_eof: bool,
}

impl Tail {
    pub(super) fn new(output: Receiver, echo: Option<JobEcho>, log: JobLog) -> Self {
        Self {
            output,
            echo,
            log,
            withheld: Vec::new(),
            has_exited: false,
            is_eof: false,
        }
    }

    /// Reads until EOF. Cancel safe.
    pub(super) async fn read(&mut self) {
        let mut buffer = vec![0; READ_BYTES];
        while !self.is_eof {
            if let Some(echo) = self.echo.as_ref().filter(|_| !self.has_exited) {
                echo.ready().await;
            }
            match self.output.read(&mut buffer).await {
                Ok(0) | Err(_) => self.is_eof = true,
                Ok(length) => self.keep(&buffer[..length]),
            }
        }
    }

    /// Reads what the exited command left in the pipe. Returns whether it ended with
    /// [`TERMINATED_NOTICE`], which is not logged.
    pub(super) async fn finish(mut self) -> bool {
        self.has_exited = true;
        let _ = timeout(OUTPUT_WAIT_MAX, self.read()).await;
        let has_notice = self.withheld.trim_ascii_end() == TERMINATED_NOTICE.as_bytes();
        if !has_notice {
            self.log.write(&String::from_utf8_lossy(&self.withheld));
        }
        has_notice
    }

    fn keep(&mut self, bytes: &[u8]) {
        if let Some(echo) = &mut self.echo {
            echo.write(bytes);
        }
        self.withheld.extend_from_slice(bytes);
        let logged = self.withheld.len() - undecided_len(&self.withheld);
        self.log
            .write(&String::from_utf8_lossy(&self.withheld[..logged]));
        self.withheld.drain(..logged);
    }
}

/// How many bytes at the end cannot be logged before more have been read.
fn undecided_len(output: &[u8]) -> usize {
    let lines = output.strip_suffix(b"\n").unwrap_or(output);
    let line = lines.rsplit(|byte| *byte == b'\n').next().unwrap_or(lines);
    let (notice, is_whole) = (TERMINATED_NOTICE.as_bytes(), lines.len() < output.len());
    if line == notice || (!is_whole && notice.starts_with(line)) {
        return line.len() + usize::from(is_whole);
    }
    let last = &output[output.len().saturating_sub(char::MAX_LEN_UTF8)..];
    last.utf8_chunks().last().map_or(0, |it| it.invalid().len())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_split_character_or_notice_is_withheld() {
        let notice = format!("done\n{TERMINATED_NOTICE}\n");
        for (output, expected) in [
            (&b"done\n"[..], 0),
            (b"half", 0),
            ("a😀".as_bytes(), 0),
            (&"a😀".as_bytes()[..4], 3),
            (b"done\nfermata: the", 12),
            (notice.as_bytes(), notice.len() - 5),
        ] {
            assert_eq!(undecided_len(output), expected, "{output:?}");
        }
    }
}
