//! The stored state of turns by cost (S95). All amounts are microseconds of a quota's supply.

use alloc::sync::Arc;
use alloc::vec::Vec;
use serde::{Deserialize, Serialize};

use crate::model::job::ScopeNumber;

/// The largest share, and the furthest that an account is ahead of its clock: 32 days.
pub(crate) const SHARE_US_MAX: u64 = 32 * 86_400_000_000;

/// Maximum number of idle tenants whose debt a clock remembers. Part of the format.
const DEBTS_MAX: usize = 16;

/// A tenant, or `None` for the work without one.
pub(crate) type Tenant = Option<Arc<str>>;

/// The pool and priority of a clock, and a tenant.
pub(crate) type AccountKey = (ScopeNumber, i8, Tenant);

/// The virtual time of one priority of a quota.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct ShareClock {
    /// The highest tag that has started.
    pub(crate) now: u64,
    /// Tenants without an account that are ahead of the clock, highest first.
    debts: Vec<(Tenant, u64)>,
}

impl ShareClock {
    /// The amount at which a tenant's account would open.
    pub(crate) fn opening_balance(&self, tenant: &Tenant) -> u64 {
        let debt = self.debts.iter().find(|(of, _)| of == tenant);
        debt.map_or(self.now, |(_, debt)| *debt)
    }

    pub(crate) fn advance(&mut self, to: u64) {
        self.now = self.now.max(to);
        self.debts.retain(|(_, debt)| *debt > self.now);
    }

    /// Replaces what is remembered of a tenant without an account.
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
