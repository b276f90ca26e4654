//! What a nested permit borrows from the permits that enclose it (S142). Stored since format 5.

use alloc::sync::Arc;
use alloc::vec::Vec;

use serde::{Deserialize, Serialize};

use crate::model::job::{JobNumber, ScopeNumber};

/// The row of an unfinished nested permit.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Nesting {
    /// The innermost enclosing permit that still runs.
    pub(crate) enclosing: Option<JobNumber>,
    /// Empty unless the permit is queued or running. A running one has only granted loans.
    pub(crate) loans: Vec<Loan>,
}

/// A slot of a pool, or of one tenant in it. No pool has number 0, which stands for the `max` of the event
/// that `tenant` names (S196).
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) struct Slot {
    pub(crate) pool: ScopeNumber,
    pub(crate) tenant: Option<Arc<str>>,
}

/// A slot that a permit has borrowed, or waits to borrow.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Loan {
    pub(crate) slot: Slot,
    /// The innermost enclosing permit that uses the slot.
    pub(crate) lender: JobNumber,
    pub(crate) is_granted: bool,
}

impl Slot {
    pub(crate) fn of_event(event: &Arc<str>) -> Slot {
        Slot {
            pool: ScopeNumber(0),
            tenant: Some(Arc::clone(event)),
        }
    }

    pub(crate) fn event(&self) -> Option<&Arc<str>> {
        self.tenant.as_ref().filter(|_| self.pool == ScopeNumber(0))
    }
}

impl Nesting {
    pub(crate) fn borrowed(&self) -> impl Iterator<Item = &Slot> {
        let granted = self.loans.iter().filter(|loan| loan.is_granted);
        granted.map(|loan| &loan.slot)
    }

    pub(crate) fn loan_of(&self, slot: &Slot) -> Option<&Loan> {
        self.loans.iter().find(|loan| loan.slot == *slot)
    }
}
