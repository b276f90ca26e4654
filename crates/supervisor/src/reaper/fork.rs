//! The fork server: a reaper that forks itself on request.
//!
//! Its stdin is a Unix socket. Each request carries file descriptors, and the response is a pid.

use std::io::{self, IoSliceMut, Write, stdin};
use std::mem::MaybeUninit;
use std::os::fd::{AsFd, IntoRawFd, OwnedFd};
use std::os::unix::net::UnixStream;

use rustix::cmsg_space;
use rustix::io::retry_on_intr;
use rustix::net::{RecvAncillaryBuffer, RecvAncillaryMessage, recvmsg};

use crate::sys::os;

/// A placeholder payload. The descriptors travel as ancillary data.
pub(crate) const REQUEST: [u8; 1] = [1];

/// The response if the fork failed.
pub(crate) const FORK_FAILED: i32 = 0;

/// Descriptors per request: input, output, and a pipe that closes when the fork exits.
pub(crate) const DESCRIPTORS: usize = 3;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Role {
    /// The fork server, after the worker has disconnected.
    Server,
    /// A new fork.
    Fork,
}

/// Serves fork requests until the worker disconnects. Also returns in each fork.
pub(super) fn serve() -> io::Result<Role> {
    let mut requests = UnixStream::from(stdin().as_fd().try_clone_to_owned()?);
    while let Some([input, output, exit_pipe]) = receive_request(&requests)? {
        let pid = match os::fork_sibling() {
            Ok(None) => {
                rustix::stdio::dup2_stdin(input)?;
                rustix::stdio::dup2_stdout(&output)?;
                rustix::stdio::dup2_stderr(&output)?;
                rustix::process::setpgid(None, None)?;
                // Leaked, so that it closes only when the process exits.
                let _ = exit_pipe.into_raw_fd();
                return Ok(Role::Fork);
            }
            Ok(Some(pid)) => pid.as_raw_nonzero().get(),
            Err(_) => FORK_FAILED,
        };
        requests.write_all(&pid.to_le_bytes())?;
    }
    Ok(Role::Server)
}

/// Receives the descriptors for the next fork, or `None` if the worker has disconnected.
fn receive_request(requests: &UnixStream) -> io::Result<Option<[OwnedFd; DESCRIPTORS]>> {
    let mut space = [MaybeUninit::uninit(); cmsg_space!(ScmRights(DESCRIPTORS))];
    let mut ancillary = RecvAncillaryBuffer::new(&mut space);
    let mut request = REQUEST;
    let mut request = [IoSliceMut::new(&mut request)];
    let flags = os::RECEIVE_CLOSE_ON_EXEC;
    let received = retry_on_intr(|| recvmsg(requests, &mut request, &mut ancillary, flags))?;
    if received.bytes == 0 {
        return Ok(None);
    }
    let mut descriptors = Vec::with_capacity(DESCRIPTORS);
    for message in ancillary.drain() {
        if let RecvAncillaryMessage::ScmRights(received) = message {
            descriptors.extend(received);
        }
    }
    let descriptors = descriptors.try_into();
    descriptors
        .map(Some)
        .map_err(|_| io::ErrorKind::InvalidData.into())
}
