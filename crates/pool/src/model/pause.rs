//! An admin's pause of a quota, tenant, event or pool (S183).

use alloc::boxed::Box;

use serde::{Deserialize, Serialize};

use crate::model::id::{check_backoff_scope, is_quota_bucket, is_whole_tenant, quoted};
use crate::model::limits::{InvalidField, within};
use crate::model::quota::LONG_BACKOFF_S_MAX;
use crate::model::time::Instant;
use crate::model::validation::check_title;

/// Maximum number of pauses.
pub(crate) const PAUSES_MAX: usize = 100_000;

/// A pause that is in effect. Stored since format 6.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Pause {
    /// When it began.
    pub since: Instant,
    /// When it ends by itself, if it does.
    pub until: Option<Instant>,
    /// The reason, which may be empty.
    pub note: Box<str>,
    /// Who last changed it; empty if unknown.
    pub author: Box<str>,
}

impl Pause {
    /// Its end, or [`Instant::FOREVER`].
    pub(crate) fn end(&self) -> Instant {
        self.until.unwrap_or(Instant::FOREVER)
    }

    /// Combines it with the pause in effect. A short pause for maintenance must not end that of an incident.
    pub(crate) fn on_top_of(self, old: Option<&Pause>) -> Pause {
        let Some(old) = old else {
            return self;
        };
        let until = self.until.zip(old.until).map(|(new, old)| new.max(old));
        let note = Some(self.note).filter(|note| !note.is_empty());
        let note = note.unwrap_or_else(|| old.note.clone());
        if (until, &note) == (old.until, &old.note) {
            return old.clone();
        }
        Pause {
            since: old.since,
            until,
            note,
            author: self.author,
        }
    }
}

pub(crate) fn check_pause_scope(scope: &str) -> Result<(), InvalidField> {
    check_backoff_scope(scope)?;
    // An edit of the quota can remove a single rate, which would lift its pause.
    if is_quota_bucket(scope) && !is_whole_tenant(scope) {
        let allowed = "a quota, tenant, event or pool, and not one rate of a quota";
        return Err(InvalidField::new("id", quoted(scope), allowed));
    }
    Ok(())
}

pub(crate) fn check_pause(scope: &str, for_s: Option<u64>, note: &str) -> Result<(), InvalidField> {
    check_pause_scope(scope)?;
    within("for_s", for_s.unwrap_or(1), 1, LONG_BACKOFF_S_MAX)?;
    check_title("note", note)
}
