//! The fixed-size messages that a parent sends to its watchdog.

use rustix::process::Pid;
use rustix::time::clock_gettime;
use tokio::time::Instant;

use crate::sys::os::CLOCK;

/// The watchdog's exit code if it had to kill a command.
pub(crate) const CODE_KILLED: u8 = 3;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Message {
    /// A reaper's pid, or `None` for all commands without their own deadline.
    pub(crate) target: Option<Pid>,
    pub(crate) lifetime: Lifetime,
}

impl Message {
    /// The encoding of a `None` target.
    const ALL: i32 = 0;
    /// A pid and a deadline. The deadlines 0 and `u64::MAX` encode the other lifetimes.
    pub(crate) const BYTES: usize = size_of::<i32>() + size_of::<u64>();

    pub(crate) fn number(self) -> i32 {
        self.target.map_or(Self::ALL, raw_pid)
    }

    pub(crate) fn to_bytes(self) -> [u8; Self::BYTES] {
        let lifetime = match self.lifetime {
            Lifetime::Exited => 0,
            Lifetime::Until(at_us) => at_us.clamp(1, u64::MAX - 1),
            Lifetime::WithParent => u64::MAX,
        };
        let mut bytes = [0; Self::BYTES];
        let (target, rest) = bytes.split_at_mut(size_of::<i32>());
        target.copy_from_slice(&self.number().to_le_bytes());
        rest.copy_from_slice(&lifetime.to_le_bytes());
        bytes
    }

    /// Returns `None` for a malformed message.
    pub(crate) fn from_bytes(bytes: &[u8]) -> Option<Self> {
        let (target, lifetime) = bytes.split_first_chunk()?;
        let target = match i32::from_le_bytes(*target) {
            Self::ALL => None,
            number => Some(checked_pid(number)?),
        };
        let lifetime = match u64::from_le_bytes(lifetime.try_into().ok()?) {
            0 => Lifetime::Exited,
            u64::MAX => Lifetime::WithParent,
            at_us => Lifetime::Until(at_us),
        };
        Some(Self { target, lifetime })
    }
}

/// How long a command may run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Lifetime {
    Exited,
    /// A deadline on [`CLOCK`], in microseconds.
    Until(u64),
    WithParent,
}

impl Lifetime {
    pub(crate) fn until(end: Instant) -> Self {
        // Read the clocks in this order, so that a pause between them makes the deadline early, not
        // late.
        let now_us = clock_us();
        let left = end.saturating_duration_since(Instant::now());
        let left_us = u64::try_from(left.as_micros()).unwrap_or(u64::MAX);
        Self::Until(now_us.saturating_add(left_us))
    }
}

pub(crate) fn raw_pid(pid: Pid) -> i32 {
    pid.as_raw_nonzero().get()
}

/// Rejects the values that `kill` takes to mean init, a process group or all processes.
pub(super) fn checked_pid(number: i32) -> Option<Pid> {
    Pid::from_raw(Some(number).filter(|number| *number > 1)?)
}

pub(super) fn clock_us() -> u64 {
    let now = clock_gettime(CLOCK);
    let seconds = u64::try_from(now.tv_sec).unwrap_or(0);
    let nanos = u64::try_from(now.tv_nsec).unwrap_or(0);
    seconds * 1_000_000 + nanos / 1_000
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn messages_round_trip() {
        let targets = [2, 77, i32::MAX].map(checked_pid);
        for target in targets.into_iter().chain([None]) {
            for lifetime in [
                Lifetime::Exited,
                Lifetime::Until(1),
                Lifetime::Until(77),
                Lifetime::WithParent,
            ] {
                let message = Message { target, lifetime };
                assert_eq!(Message::from_bytes(&message.to_bytes()), Some(message));
            }
        }
    }

    #[test]
    fn init_and_negative_pids_are_rejected() {
        let mut message = [0; Message::BYTES];
        for number in [1, -1, -2, i32::MIN] {
            message[..size_of::<i32>()].copy_from_slice(&i32::to_le_bytes(number));
            assert_eq!(Message::from_bytes(&message), None, "{number}");
        }
    }
}
