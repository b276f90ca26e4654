//! Works out what a submission would create, without changing the state. `apply` and dry runs share it.

mod children;
mod duplicates;
mod key_counts;
mod legacy;
mod lenders;
mod submissions;

use alloc::sync::Arc;

use crate::model::access::BOOTSTRAP;
use crate::model::attribute::{Attribute, find_attribute};
use crate::parts::access::Access;
use crate::parts::gates::Gates;
use crate::parts::waiters::Waiters;

pub(crate) use children::{ChildSearch, ChildSubmission};
pub(crate) use submissions::{Definition, PendingSpecs, ResolvedSubmission};

#[derive(Clone, Copy)]
pub(crate) struct Resolver<'a> {
    pub(super) gates: Gates<'a>,
    pub(super) access: &'a Access,
    pub(super) waiters: &'a Waiters,
    /// Whether this is the copy of a dry run, which has no keys and owners.
    pub(super) is_partial: bool,
}

impl<'a> Resolver<'a> {
    /// The owner of the API key that a command names.
    pub(crate) fn owner_of_sender(self, attributes: &[Attribute]) -> Option<&'a str> {
        let id: &Arc<str> = find_attribute!(attributes, Key).filter(|_| !self.is_partial)?;
        match &**id {
            BOOTSTRAP => Some(BOOTSTRAP),
            id => Some(&*self.access.key(id)?.key.owner),
        }
    }
}
