//! What is kept of a take or charge that did not wait (S119). Stored since format 4.

use crate::collections::digest::hash_of;
use crate::model::outcome::Outcome;
use crate::model::retention::CHOSEN_ID_S;
use crate::model::time::Instant;
use alloc::boxed::Box;
use serde::{Deserialize, Serialize};

/// Lets a repeat of a take or charge be recognized.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Receipt {
    pub(crate) key: ReceiptKey,
    /// Tells a repeat from another request with the same id.
    pub(crate) fingerprint: u32,
    /// How many of its takes passed.
    pub(crate) granted: u32,
    /// The hash of its quota's name.
    pub(crate) quota: u64,
    pub(crate) at: Instant,
}

impl Receipt {
    pub(crate) fn expires_at(&self, kind: IdKind, retention_s: u32) -> Instant {
        self.at.plus_s(match kind {
            IdKind::Ordinary => retention_s.into(),
            IdKind::Chosen => CHOSEN_ID_S.max(retention_s.into()),
        })
    }
}

/// Decides how long a receipt is kept.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum IdKind {
    Ordinary,
    /// The sender of a charge chose its ID (S220).
    Chosen,
}

impl IdKind {
    pub(crate) const ALL: [IdKind; 2] = [IdKind::Ordinary, IdKind::Chosen];
}

/// The hashes of a request's id and owner.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct ReceiptKey {
    pub(crate) hash: u64,
    /// With 64 bits alone, a busy cluster would see a collision within years.
    check: u32,
    /// 0 without an API key.
    owner: u32,
}

impl ReceiptKey {
    pub(crate) fn new(id: &str, owner: Option<&str>) -> Self {
        let hash = hash_of(id);
        Self {
            hash,
            check: hash_of(&(hash, id)) as u32,
            owner: owner.map_or(0, |owner| (hash_of(owner) as u32).max(1)),
        }
    }

    /// Each owner has its own ids. A request without one matches all, since keys may become required
    /// between a take and its repeat.
    pub(crate) fn matches(self, other: Self) -> bool {
        let is_same_owner = self.owner == other.owner || self.owner.min(other.owner) == 0;
        (self.hash, self.check) == (other.hash, other.check) && is_same_owner
    }
}

/// One bit for each take of a batch, which is set if it passed. Stored since format 5.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Grants(#[serde(with = "serde_bytes")] Box<[u8]>);

impl Grants {
    pub(crate) fn of(outcomes: &[Outcome]) -> Self {
        let push = |bits: u8, outcome: &Outcome| bits << 1 | u8::from(*outcome == Outcome::Done);
        Self(
            outcomes
                .chunks(8)
                .map(|byte| byte.iter().rfold(0, push))
                .collect(),
        )
    }

    pub(crate) fn contains(&self, position: usize) -> bool {
        self.0
            .get(position / 8)
            .is_some_and(|bits| bits >> (position % 8) & 1 == 1)
    }
}
