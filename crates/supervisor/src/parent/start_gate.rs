//! The parent's side of [`crate::reaper::gate`].

use std::io;
use std::os::fd::{AsRawFd, OwnedFd};
use std::time::Duration;

use rustix::io::{FdFlags, fcntl_setfd};
use rustix::process::Signal;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::UnixStream;
use tokio::process::Command;
use tokio::time::sleep;

use crate::reaper::gate::GATE_VARIABLE;
use crate::sys::status::shell_code;

/// Keeps a command in the terminal's process group from missing a Ctrl-C that precedes its start.
#[derive(Debug)]
pub struct StartGate {
    socket: UnixStream,
    reapers_end: OwnedFd,
}

impl StartGate {
    /// Adds a gate to a reaper with [`ProcessGroup::Inherited`](crate::ProcessGroup::Inherited).
    /// Spawn that reaper next, since any child inherits the socket. Requires a Tokio runtime.
    ///
    /// # Errors
    /// The socket cannot be created.
    pub fn attach(reaper: &mut Command) -> io::Result<Self> {
        let (socket, reapers_end) = std::os::unix::net::UnixStream::pair()?;
        socket.set_nonblocking(true)?;
        fcntl_setfd(&reapers_end, FdFlags::empty())?;
        reaper.env(GATE_VARIABLE, reapers_end.as_raw_fd().to_string());
        Ok(Self {
            socket: UnixStream::from_std(socket)?,
            reapers_end: reapers_end.into(),
        })
    }

    /// Lets the command run as soon as the terminal can signal it. If `interruption` comes first,
    /// the command exits with that signal's code instead, and this returns true.
    pub async fn open(mut self, interruption: impl Future<Output = Signal>) -> bool {
        drop(self.reapers_end);
        let joined = async {
            // An error means that the reaper has exited.
            let _ = self.socket.read_u8().await;
            // The runtime needs another turn to report a signal that has just been handled.
            sleep(Duration::from_millis(1)).await;
        };
        let signal = tokio::select! {
            biased;
            signal = interruption => Some(signal),
            () = joined => None,
        };
        let _ = match signal {
            Some(signal) => {
                self.socket
                    .write_u8(shell_code(None, Some(signal.as_raw())))
                    .await
            }
            None => self.socket.shutdown().await,
        };
        signal.is_some()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::reaper::gate::wait_before_exec;
    use std::future::{pending, ready};

    async fn exit_code(interruption: impl Future<Output = Signal>) -> Option<i32> {
        let gate = StartGate::attach(&mut Command::new("unused")).expect("a socket");
        let socket = gate.reapers_end.try_clone().expect("a descriptor");
        let status = tokio::task::spawn_blocking(move || {
            let mut command = std::process::Command::new("sh");
            wait_before_exec(command.args(["-c", "exit 7"]), socket.as_raw_fd());
            command.status().expect("a shell")
        });
        gate.open(interruption).await;
        status.await.expect("no panic").code()
    }

    #[tokio::test]
    async fn command_runs_unless_a_signal_preceded_it() {
        assert_eq!(exit_code(pending()).await, Some(7));
        assert_eq!(exit_code(ready(Signal::INT)).await, Some(130));
    }
}
