//! The stored state of fair queueing (S95). Virtual time is in microseconds of a quota's service.

use alloc::sync::Arc;
use alloc::vec::Vec;
use serde::{Deserialize, Serialize};

use crate::model::job::ScopeNumber;

/// The longest service time of a job, and the furthest that a tenant's virtual time leads its
/// quota's: 32 days.
pub(crate) const SHARE_US_MAX: u64 = 32 * 86_400_000_000;

/// Maximum number of idle tenants whose virtual time is remembered. Part of the format.
const DEBTS_MAX: usize = 16;

/// A tenant, or `None` for the work without one.
pub(crate) type Tenant = Option<Arc<str>>;

/// Identifies a tenant's virtual time by the quota's pool, the priority and the tenant.
pub(crate) type AccountKey = (ScopeNumber, i8, Tenant);

/// The virtual time of one priority of a quota.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ShareClock {
    /// The highest virtual finish time of any job that has started.
    pub(crate) now: u64,
    /// The virtual times of idle tenants that are later than `now`, latest first. Without them, a
    /// tenant that used more than its share could clear that debt by emptying its queue.
    debts: Vec<(Tenant, u64)>,
}

impl ShareClock {
    /// The virtual time at which an idle tenant resumes.
    pub(crate) fn opening_balance(&self, tenant: &Tenant) -> u64 {
        let debt = self.debts.iter().find(|(of, _)| of == tenant);
        debt.map_or(self.now, |(_, debt)| *debt)
    }

    pub(crate) fn advance(&mut self, to: u64) {
        self.now = self.now.max(to);
        self.debts.retain(|(_, debt)| *debt > self.now);
    }

    /// Records an idle tenant's virtual time if it is later than the quota's, and otherwise forgets
    /// it.
    pub(crate) fn remember(&mut self, tenant: &Tenant, balance: u64) {
        self.debts.retain(|(of, _)| of != tenant);
        if balance > self.now {
            self.debts.push((tenant.clone(), balance));
            self.debts
                .sort_by(|a, b| b.1.cmp(&a.1).then_with(|| a.0.cmp(&b.0)));
            self.debts.truncate(DEBTS_MAX);
        }
    }
}
