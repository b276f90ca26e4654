//! Reports cases that the invariants of the state machine rule out.
//!
//! A debug build panics, so every test notices. In a release build a panic would repeat on every
//! replica and after every restart, so the step is skipped and counted instead. The count belongs
//! to the process, and no decision reads it.

use alloc::format;
use alloc::string::String;
use core::panic::Location;
use core::sync::atomic::{AtomicU8, AtomicU32, AtomicU64, Ordering};

/// The end of a longer source path is kept.
const PATH_BYTES_MAX: usize = 64;

static COUNT: AtomicU64 = AtomicU64::new(0);

// Without `std` there is no lock, so the path is stored byte by byte, and the line publishes it.
static FIRST_PATH: [AtomicU8; PATH_BYTES_MAX] = [const { AtomicU8::new(0) }; PATH_BYTES_MAX];

static FIRST_LINE: AtomicU32 = AtomicU32::new(0);

/// The number of violations in this process.
#[must_use]
pub fn count() -> u64 {
    COUNT.load(Ordering::Relaxed)
}

/// Where the first violation was noticed, as `FILE:LINE`.
#[must_use]
pub fn first_location() -> Option<String> {
    let line = Some(FIRST_LINE.load(Ordering::Acquire)).filter(|line| *line > 0)?;
    let bytes = FIRST_PATH.iter().map(|byte| byte.load(Ordering::Relaxed));
    let path = String::from_iter(bytes.take_while(|byte| *byte > 0).map(char::from));
    Some(format!("{path}:{line}"))
}

/// Reports a violation at the caller's location. Public for tests of what monitors the count.
///
/// # Panics
/// In a debug build, after counting.
#[cold]
#[track_caller]
pub fn report() {
    let location = Location::caller();
    if COUNT.fetch_add(1, Ordering::Relaxed) == 0 {
        let path = location.file().as_bytes();
        let tail = &path[path.len().saturating_sub(PATH_BYTES_MAX)..];
        for (stored, byte) in FIRST_PATH.iter().zip(tail) {
            stored.store(*byte, Ordering::Relaxed);
        }
        FIRST_LINE.store(location.line(), Ordering::Release);
    }
    if cfg!(debug_assertions) {
        panic!("an invariant of the state machine is violated");
    }
}

/// Marks a value whose absence an invariant rules out.
pub(crate) trait Required {
    /// Returns the value unchanged, and reports a violation if it is absent.
    #[track_caller]
    fn required(self) -> Self;
}

impl<T> Required for Option<T> {
    #[inline]
    fn required(self) -> Self {
        if self.is_none() {
            report();
        }
        self
    }
}
