//! Ends browser sessions (S112).

use crate::model::access::BOOTSTRAP;
use crate::model::outcome::Outcome;
use crate::model::session::{ENDED_SESSIONS_MAX, Session};
use crate::model::time::Instant;
use crate::parts::access::Access;
use alloc::boxed::Box;

impl Access {
    /// The generation that a new session of this key gets. Sessions of earlier ones have ended.
    pub(crate) fn session_generation(&self, key: &str) -> u64 {
        let ended = self.tables.ended_sessions.find(key);
        ended.map_or(0, |it| it.generation)
    }

    /// Whether a session was logged out. One that has expired may be forgotten.
    pub(crate) fn has_session_ended(&self, key: &str, session: Session) -> bool {
        self.tables.ended_sessions.find(key).is_some_and(|it| {
            session.generation < it.generation || it.ends.contains(&session.ends_at)
        })
    }

    /// A value that changes whenever a session is ended.
    pub(crate) fn ended_sessions_digest(&self) -> u64 {
        self.tables.ended_sessions.digest()
    }

    pub(crate) fn end_session(&mut self, key: &str, ends_at: Instant, now: Instant) -> Outcome {
        if ends_at <= now || (key != BOOTSTRAP && self.key(key).is_none()) {
            return Outcome::Done;
        }
        let key = Box::from(key);
        let mut ended = self
            .tables
            .ended_sessions
            .get(&key)
            .cloned()
            .unwrap_or_default();
        ended.ends.retain(|it| *it > now && *it != ends_at);
        ended.ends.push(ends_at);
        // Forgetting one ended session would revive it, so end all sessions of the key instead.
        if ended.ends.len() > ENDED_SESSIONS_MAX {
            ended.generation += 1;
            ended.ends.clear();
        }
        self.tables.ended_sessions.insert(key, ended);
        Outcome::Done
    }
}
