//! Usage that a vendor reports after the attempt that caused it has ended (S162). Stored since format 5.

use alloc::sync::Arc;
use alloc::vec::Vec;

use serde::{Deserialize, Serialize};

use super::AttemptCharge;
use crate::collections::digest::hash_of;
use crate::model::quota::Cost;
use crate::model::time::Instant;

/// The hashes of a usage ID. With 64 bits alone, a busy cluster would see a collision within years.
pub(crate) type UsageKey = (u64, u64);

pub(crate) fn usage_key(id: &str) -> UsageKey {
    let hash = hash_of(id);
    (hash, hash_of(&(hash, id)))
}

/// The key of a usage ID in one quota and tenant, for when another owner's work already has its
/// [`usage_key`]. Both keys have the same first hash, so a range scan finds all records of the ID.
pub(crate) fn scoped_usage_key(first: UsageKey, quota: &str, tenant: Option<&str>) -> UsageKey {
    (first.0, hash_of(&(first.1, quota, tenant)))
}

/// The key of a record that a charge created, rather than a completion (S223). It has that first hash too.
pub(crate) fn charged_usage_key(first: UsageKey, quota: &str, tenant: Option<&str>) -> UsageKey {
    (
        first.0,
        hash_of(&(scoped_usage_key(first, quota, tenant), "charge")),
    )
}

/// What has been charged under one usage ID.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DeferredUsage {
    pub(crate) quota: Arc<str>,
    pub(crate) tenant: Option<Arc<str>>,
    /// When it was first charged.
    pub(crate) at: Instant,
    /// The total of each unit.
    pub(crate) costs: Vec<Cost>,
    /// The attempt's charge, while `costs` are only its estimate.
    pub(crate) estimate: Option<AttemptCharge>,
}

impl DeferredUsage {
    /// Whether a report that names this tenant, or none, can be about this work (S223).
    pub(crate) fn admits_tenant(&self, tenant: Option<&str>) -> bool {
        tenant.is_none() || self.tenant.as_deref() == tenant
    }

    /// Whether budgets still count more than the estimate for it.
    pub(crate) fn has_reservation(&self) -> bool {
        let mut amounts = self.estimate.iter().map(|charge| &charge.amounts);
        amounts.any(|amounts| !amounts.shared.is_empty() || !amounts.tenant.is_empty())
    }
}
