//! What applications' code has declared of a quota or an event (S227). Stored since format 8.
//!
//! No rule reads its values. The HTTP server compares each new declaration with it, and edits the definition.

use alloc::boxed::Box;
use alloc::vec::Vec;

use serde::{Deserialize, Serialize};

/// How many limits a record keeps. One declaration has fewer than half as many.
const LIMITS_MAX: usize = 1_024;
/// How many different values of each limit it keeps.
const VALUES_MAX: usize = 16;

/// The numbers of a limit, such as the count and the burst of a rate.
pub type DeclaredValue = [u64; 2];

/// The limits that one program declares.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Declaration {
    /// What has them.
    pub subject: Subject,
    /// The name and value of each limit.
    pub limits: Vec<(Box<str>, DeclaredValue)>,
    /// Which limits belong to code afterwards.
    pub ownership: Ownership,
}

/// What code can declare. Stored by position: only append variants.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Subject {
    /// A quota, by its name.
    Quota(Box<str>),
    /// The event of a task.
    Event(Box<str>),
}

/// How a declaration changes the set of limits that belong to code. Stored by position: only append variants.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Ownership {
    /// It stays, because the sender may not edit the definition.
    Keep,
    /// It gains the declared limits.
    Extend,
    /// It becomes the declared limits.
    Replace,
}

/// All that code has declared of one quota or event.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Declarations {
    /// Whether the quota is older than its record, so that a declaration may have been made before.
    pub is_incomplete: bool,
    /// Oldest first.
    limits: Vec<DeclaredLimit>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
struct DeclaredLimit {
    name: Box<str>,
    /// Oldest first.
    values: Vec<DeclaredValue>,
    is_owned: bool,
}

impl Declarations {
    /// The record of a quota from an earlier format.
    pub const INCOMPLETE: Self = Self {
        is_incomplete: true,
        limits: Vec::new(),
    };

    /// Whether a limit was declared with this value before.
    #[must_use]
    pub fn has(&self, name: &str, value: DeclaredValue) -> bool {
        let is_same = |it: &DeclaredLimit| *it.name == *name && it.values.contains(&value);
        self.limits.iter().any(is_same)
    }

    /// Whether a limit belongs to code, so that a definition removes it by omitting it.
    #[must_use]
    pub fn owns(&self, name: &str) -> bool {
        let is_same = |it: &DeclaredLimit| *it.name == *name && it.is_owned;
        self.limits.iter().any(is_same)
    }

    /// The record after a declaration.
    #[must_use]
    pub fn with(mut self, declaration: &Declaration) -> Self {
        self.is_incomplete = false;
        for limit in &mut self.limits {
            limit.is_owned &= declaration.ownership != Ownership::Replace;
        }
        for (name, value) in declaration.limits.iter().take(LIMITS_MAX) {
            let known = self.limits.iter().position(|it| it.name == *name);
            let position = known.unwrap_or_else(|| {
                self.limits.push(DeclaredLimit {
                    name: name.clone(),
                    ..DeclaredLimit::default()
                });
                self.limits.len() - 1
            });
            let limit = &mut self.limits[position];
            limit.is_owned |= declaration.ownership != Ownership::Keep;
            if !limit.values.contains(value) {
                limit.values.push(*value);
                limit
                    .values
                    .drain(..limit.values.len().saturating_sub(VALUES_MAX));
            }
        }
        while self.limits.len() > LIMITS_MAX {
            let unowned = self.limits.iter().position(|it| !it.is_owned);
            self.limits.remove(unowned.unwrap_or(0));
        }
        self
    }
}
