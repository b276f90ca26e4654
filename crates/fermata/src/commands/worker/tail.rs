//! Reads a command's output, echoes it if asked to, and keeps its end for the job's description.

use std::time::Duration;

use fermata_api::bounds::DESCRIPTION_BYTES_MAX;
use fermata_client::CUT_MARK;
use tokio::io::AsyncReadExt;
use tokio::net::unix::pipe::Receiver;
use tokio::time::timeout;

use super::echo::JobEcho;

/// How long to read output after the command exits. A process that the reaper could not kill may
/// hold the pipe open forever.
const OUTPUT_WAIT_MAX: Duration = Duration::from_secs(1);
const READ_BYTES: usize = 16 * 1024;

/// The last bytes of a command's output.
pub(super) struct Tail {
    output: Receiver,
    echo: Option<JobEcho>,
    bytes: Vec<u8>,
    is_cut: bool,
    has_exited: bool,
    pub(super) is_eof: bool,
}

impl Tail {
    pub(super) fn new(output: Receiver, echo: Option<JobEcho>) -> Self {
        Self {
            output,
            echo,
            bytes: Vec::new(),
            is_cut: false,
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

    /// Reads what the exited command left in the pipe, and returns the text. The mark of a cut and
    /// the replacement of invalid UTF-8 lengthen it, so the worker loop truncates it again.
    pub(super) async fn finish(mut self) -> Option<String> {
        self.has_exited = true;
        let _ = timeout(OUTPUT_WAIT_MAX, self.read()).await;
        let mark = if self.is_cut { CUT_MARK } else { "" };
        let text = format!("{mark}{}", String::from_utf8_lossy(&self.bytes));
        let text = text.trim_end();
        (!text.is_empty()).then(|| text.to_owned())
    }

    fn keep(&mut self, bytes: &[u8]) {
        if let Some(echo) = &mut self.echo {
            echo.write(bytes);
        }
        self.bytes.extend_from_slice(bytes);
        let surplus = self.bytes.len().saturating_sub(DESCRIPTION_BYTES_MAX);
        self.is_cut |= surplus > 0;
        self.bytes.drain(..surplus);
    }
}
