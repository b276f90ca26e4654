//! Takes from one quota that differ only in their tenants and amounts.

use alloc::sync::Arc;
use alloc::vec::Vec;

use serde::{Deserialize, Serialize};

use super::check_shape;
use crate::model::limits::InvalidField;
use crate::model::named_quota::QuotaUse;

/// Takes that do not wait, under one id (S167).
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TakeBatch {
    /// The id, quota, priority and cost names of all takes.
    pub(crate) shared: QuotaUse,
    pub(super) tenants: Vec<Option<Arc<str>>>,
    /// Take by take, in the order of the cost names.
    amounts: Vec<u64>,
}

impl TakeBatch {
    /// An empty batch with the id, quota, priority and cost names of `shared`.
    #[must_use]
    pub fn new(mut shared: QuotaUse) -> Self {
        shared.tenant = None;
        shared.costs.iter_mut().for_each(|cost| cost.amount = 1);
        Self {
            shared,
            tenants: Vec::new(),
            amounts: Vec::new(),
        }
    }

    /// Adds the tenant and amounts of a take that has the batch's cost names.
    pub fn push(&mut self, take: &QuotaUse) {
        self.tenants.push(take.tenant.clone());
        self.amounts
            .extend(take.costs.iter().map(|cost| cost.amount));
    }

    /// The take at a position, without an id.
    #[must_use]
    pub fn take(&self, position: usize) -> Option<QuotaUse> {
        let (tenant, amounts) = self.item(position)?;
        let mut take = self.shared.clone();
        (take.id, take.tenant) = (None, tenant.cloned());
        for (cost, amount) in take.costs.iter_mut().zip(amounts) {
            cost.amount = *amount;
        }
        Some(take)
    }

    fn item(&self, position: usize) -> Option<(Option<&Arc<str>>, &[u64])> {
        let (tenant, width) = (self.tenants.get(position)?, self.shared.costs.len());
        Some((
            tenant.as_ref(),
            self.amounts.get(position * width..(position + 1) * width)?,
        ))
    }

    /// The tenant and amounts of each take.
    pub(crate) fn iter(&self) -> impl Iterator<Item = (Option<&Arc<str>>, &[u64])> {
        (0..).map_while(|position| self.item(position))
    }

    /// The lists that a repeat must have.
    pub(crate) fn lists(&self) -> impl Serialize {
        (&self.tenants, &self.amounts)
    }

    /// Validates what concerns all takes.
    pub(crate) fn check(&self) -> Result<(), InvalidField> {
        check_shape(self.tenants.len(), self.shared.costs.len(), &self.amounts)?;
        self.shared.check_count(self.tenants.len() as u32)
    }
}
