//! Hashes everything that happens in a run. Two runs of one seed must have the same hash.
//!
//! Each sent message, disk write, applied entry and client response is hashed with its host and
//! simulated time. `--trace` prints them, to find where two runs diverge.

use sha2::{Digest, Sha256};
use std::collections::BTreeMap;
use std::fmt::Write;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum EventKind {
    /// Bytes that a host sends.
    Message,
    /// A disk write.
    Write,
    /// An entry that a host applies.
    Entry,
    /// A response to a client.
    Outcome,
    /// An injected or repaired fault.
    Fault,
}

/// The trace of one run. Clones share their state.
#[derive(Clone, Debug)]
pub(crate) struct Trace(Arc<Mutex<Inner>>);

#[derive(Debug)]
struct Inner {
    hash: Sha256,
    counts: BTreeMap<EventKind, u64>,
    prints: bool,
}

impl Trace {
    /// With `prints`, every event is also printed.
    pub(crate) fn new(prints: bool) -> Trace {
        Trace(Arc::new(Mutex::new(Inner {
            hash: Sha256::new(),
            counts: BTreeMap::new(),
            prints,
        })))
    }

    fn lock(&self) -> MutexGuard<'_, Inner> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Records an event at the current time.
    pub(crate) fn record(&self, kind: EventKind, host: &str, what: &[u8]) {
        let at = turmoil::sim_elapsed().unwrap_or(Duration::ZERO);
        self.record_at(at, kind, host, what);
    }

    /// Records an event at the given time.
    pub(crate) fn record_at(&self, at: Duration, kind: EventKind, host: &str, what: &[u8]) {
        let mut inner = self.lock();
        *inner.counts.entry(kind).or_default() += 1;
        inner.hash.update(at.as_nanos().to_le_bytes());
        inner.hash.update([kind as u8]);
        inner.hash.update(host.as_bytes());
        inner.hash.update((what.len() as u64).to_le_bytes());
        inner.hash.update(what);
        if inner.prints {
            let (seconds, sum) = (at.as_secs_f64(), hex(&Sha256::digest(what)));
            let text = String::from_utf8_lossy(what);
            let text = match kind {
                EventKind::Message | EventKind::Write => "",
                EventKind::Entry | EventKind::Outcome | EventKind::Fault => &text,
            };
            println!("{seconds:>9.3} {host:<8} {kind:?} {sum} {text}");
        }
    }

    /// The number of events of one kind.
    pub(crate) fn count(&self, kind: EventKind) -> u64 {
        self.lock().counts.get(&kind).copied().unwrap_or(0)
    }

    /// The hash so far.
    pub(crate) fn hash(&self) -> String {
        hex(&self.lock().hash.clone().finalize())
    }
}

/// The first 64 bits, as 16 digits.
fn hex(hash: &[u8]) -> String {
    hash.iter().take(8).fold(String::new(), |mut text, byte| {
        // Writing to a string cannot fail.
        let _ = write!(text, "{byte:02x}");
        text
    })
}
