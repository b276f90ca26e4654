//! Holds a command between joining the terminal's process group and `exec`.
//!
//! The terminal sends Ctrl-C only to the processes that are in the group at that moment. Once the
//! command has joined, it asks the reaper's parent, which was in the group all along, whether it
//! missed one. The parent replies with an exit code, or closes the socket to let it run.

use std::os::fd::{BorrowedFd, RawFd};
use std::os::unix::process::CommandExt;
use std::process::Command;

use rustix::io::{read, retry_on_intr, write};

/// Gives a reaper the descriptor of the socket.
pub(crate) const GATE_VARIABLE: &str = "FERMATA_START_GATE";

/// The socket that this reaper inherited, if any.
pub(super) fn inherited() -> Option<RawFd> {
    let number: u16 = std::env::var(GATE_VARIABLE).ok()?.parse().ok()?;
    Some(number.into())
}

/// Makes the command wait for the parent's reply. `socket` must stay open until it is spawned.
#[expect(unsafe_code, reason = "must run between fork and exec")]
pub(crate) fn wait_before_exec(command: &mut Command, socket: RawFd) {
    command.env_remove(GATE_VARIABLE);
    // SAFETY: the closure runs after fork and only makes system calls. Nothing else in that process
    // uses the socket.
    unsafe {
        command.pre_exec(move || {
            // The reaper's handlers would swallow a keyboard signal that arrives before `exec`.
            for signal in [libc::SIGINT, libc::SIGQUIT] {
                if libc::signal(signal, libc::SIG_DFL) == libc::SIG_IGN {
                    libc::signal(signal, libc::SIG_IGN);
                }
            }
            let parent = BorrowedFd::borrow_raw(socket);
            // The write fails if the parent has already replied, which must not raise SIGPIPE.
            let on_broken_pipe = libc::signal(libc::SIGPIPE, libc::SIG_IGN);
            let _ = write(parent, &[0]);
            libc::signal(libc::SIGPIPE, on_broken_pipe);
            let mut code = [0_u8];
            if retry_on_intr(|| read(parent, &mut code)) == Ok(1) {
                libc::_exit(code[0].into());
            }
            libc::close(socket);
            Ok(())
        });
    }
}
