//! The browser sessions that were logged out (S112). Since format 3.

use crate::model::time::Instant;
use alloc::vec::Vec;
use serde::{Deserialize, Serialize};

/// Maximum number of unexpired sessions of one key that are remembered as ended.
pub const ENDED_SESSIONS_MAX: usize = 256;

/// A session of a key. Sessions are not stored until they are ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Session {
    /// When it expires, which also tells it from the key's other sessions.
    pub ends_at: Instant,
    /// The key's generation at login.
    pub generation: u64,
}

impl Session {
    /// Creates a session.
    #[must_use]
    pub fn new(ends_at: Instant, generation: u64) -> Self {
        Self {
            ends_at,
            generation,
        }
    }
}

/// The ended sessions of one key.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct EndedSessions {
    /// All sessions of earlier generations have ended.
    pub generation: u64,
    /// The expiry times of the ended sessions of this generation.
    pub ends: Vec<Instant>,
}
