//! The end of one attempt's output, addressed by the offsets of the whole stream.

use std::collections::VecDeque;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use fermata_api::bounds::{FAILED_DESCRIPTION_BYTES_MAX, LIVE_OUTPUT_BYTES_MAX};
use fermata_api::description::CUT_MARK;

/// While a worker's logs together exceed this, each keeps only what its completion needs.
const WORKER_BYTES_MAX: usize = 256 * 1024 * 1024;

/// An attempt's output. Clones write to the same stream.
#[derive(Clone, Debug, Default)]
pub struct JobLog(Arc<Mutex<Buffer>>);

/// The bytes in all logs of one worker.
pub(super) type LoggedBytes = Arc<AtomicUsize>;

#[derive(Debug, Default)]
struct Buffer {
    /// UTF-8, except that the first character may be cut.
    bytes: VecDeque<u8>,
    /// The offset after the last byte.
    end: u64,
    logged: LoggedBytes,
}

impl Drop for Buffer {
    fn drop(&mut self) {
        self.logged.fetch_sub(self.bytes.len(), Ordering::Relaxed);
    }
}

impl JobLog {
    pub(super) fn new(logged: LoggedBytes) -> Self {
        let (bytes, end) = (VecDeque::new(), 0);
        Self(Arc::new(Mutex::new(Buffer { bytes, end, logged })))
    }

    /// Appends text as it is.
    pub fn write(&self, text: &str) {
        let mut buffer = self.lock();
        let bytes_max = if buffer.logged.load(Ordering::Relaxed) > WORKER_BYTES_MAX {
            FAILED_DESCRIPTION_BYTES_MAX
        } else {
            LIVE_OUTPUT_BYTES_MAX
        };
        let new = &text.as_bytes()[text.len().saturating_sub(bytes_max)..];
        let surplus = (buffer.bytes.len() + new.len()).saturating_sub(bytes_max);
        buffer.bytes.drain(..surplus);
        buffer.bytes.extend(new);
        buffer.bytes.shrink_to(bytes_max);
        buffer.end += text.len() as u64;
        buffer.logged.fetch_add(new.len(), Ordering::Relaxed);
        buffer.logged.fetch_sub(surplus, Ordering::Relaxed);
    }

    /// Appends text on lines of its own.
    pub(super) fn write_line(&self, text: &str) {
        let is_in_line = self.lock().bytes.back().is_some_and(|last| *last != b'\n');
        self.write(&format!("{}{text}\n", if is_in_line { "\n" } else { "" }));
    }

    /// Returns as much of the end as a completion can store, after a mark if there was more.
    #[must_use]
    pub fn tail(&self) -> String {
        let (start, text) = self.read(0, FAILED_DESCRIPTION_BYTES_MAX);
        let mark = if start > 0 { CUT_MARK } else { "" };
        format!("{mark}{}", text.trim_end())
    }

    /// The bytes that [`Self::read`] would return without a limit.
    pub(super) fn len_from(&self, offset: u64) -> usize {
        self.lock().len_from(offset)
    }

    /// Returns the newest text from `offset` on, and its own offset.
    pub(super) fn read(&self, offset: u64, bytes_max: usize) -> (u64, String) {
        let buffer = self.lock();
        let skipped = buffer.bytes.len() - buffer.len_from(offset).min(bytes_max);
        let is_continuation = |byte: &u8| byte & 0b1100_0000 == 0b1000_0000;
        let bytes = buffer.bytes.range(skipped..).copied();
        let bytes = Vec::from_iter(bytes.skip_while(is_continuation));
        let start = buffer.end - bytes.len() as u64;
        (start, String::from_utf8_lossy(&bytes).into_owned())
    }

    fn lock(&self) -> MutexGuard<'_, Buffer> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Buffer {
    fn len_from(&self, offset: u64) -> usize {
        let unread = usize::try_from(self.end.saturating_sub(offset));
        unread.unwrap_or(usize::MAX).min(self.bytes.len())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_cut_keeps_whole_characters_and_their_offsets() {
        let log = JobLog::default();
        for _ in 0..100 {
            log.write(&"€".repeat(1_000));
        }
        let kept = LIVE_OUTPUT_BYTES_MAX / 3;
        let expected = (300_000 - 3 * kept as u64, "€".repeat(kept));
        assert_eq!(log.read(0, usize::MAX), expected);
        assert_eq!(log.read(0, 7), (299_994, "€€".to_owned()));
        assert_eq!(log.read(299_997, 7), (299_997, "€".to_owned()));
        assert!(log.tail().starts_with(CUT_MARK));
    }

    #[test]
    fn logs_shrink_while_the_worker_has_too_much() {
        let logged = LoggedBytes::default();
        let log = JobLog::new(logged.clone());
        log.write(&"x".repeat(LIVE_OUTPUT_BYTES_MAX));
        logged.fetch_add(WORKER_BYTES_MAX, Ordering::Relaxed);
        log.write("y");
        assert_eq!(log.len_from(0), FAILED_DESCRIPTION_BYTES_MAX);
        drop(log);
        assert_eq!(logged.load(Ordering::Relaxed), WORKER_BYTES_MAX);
    }
}
