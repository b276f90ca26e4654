//! Grants and withdraws credits (S151).

use alloc::format;
use alloc::vec::Vec;

use super::Bookkeeper;
use crate::collections::digest::hash_of;
use crate::model::id::quoted;
use crate::model::job::ScopeNumber;
use crate::model::ledger::{Credit, QuotaCredit};
use crate::model::limits::InvalidField;
use crate::model::outcome::{Outcome, Refusal};
use crate::parts::ledger::{Budget, Ledger};

impl QuotaCredit {
    /// The hashes of its id and of its content. A repeat may change the note.
    fn identity(&self) -> Option<(u64, u64)> {
        let rates = self.rates.iter().map(|rate| (rate.name(), rate.count));
        let content = hash_of(&(&self.quota, &self.tenant, Vec::from_iter(rates)));
        Some((hash_of(self.id.as_ref().filter(|_| !self.clears)?), content))
    }

    /// Whether a credit with this id was granted, and if so whether it was this one.
    pub(crate) fn repeats(&self, ledger: &Ledger) -> Option<bool> {
        let (id, content) = self.identity()?;
        Some(ledger.credit_request(id)? == content)
    }
}

impl Bookkeeper<'_> {
    pub(crate) fn credit_quota(&mut self, request: &QuotaCredit) -> Result<Outcome, Refusal> {
        if let Some(is_same) = request.repeats(self.ledger) {
            return is_same.then_some(Outcome::Done).ok_or(Refusal::IdConflict);
        }
        let (pool, stored) = self.definitions.quota_named(&request.quota)?;
        let (tenant, now) = (request.tenant.as_ref(), self.now());
        let rates = self
            .definitions
            .rates_of(&stored.quota, request.tenant.as_deref());
        let checked = self.check_owner(pool, request).and(request.check(rates));
        checked.map_err(Refusal::Invalid)?;
        if request.clears {
            let is_named = |rate: &&_| request.rates.iter().any(|it| it.has_window_of(rate));
            for rate in rates.iter().filter(is_named) {
                if let Some(period) = self.definitions.period_of(pool, tenant, rate, now)
                    && let Some(budget) = Budget::new(&request.quota, tenant, rate, period.start)
                {
                    self.ledger.withdraw_credits(budget);
                }
            }
        } else {
            let credits = request.rates.iter().filter_map(|rate| {
                Some(Credit {
                    at: now,
                    unit: rate.unit.clone(),
                    period: rate.period()?.1,
                    amount: rate.count,
                    request: request.identity(),
                })
            });
            self.ledger
                .add_credits(&request.quota, tenant, credits.collect())?;
        }
        match tenant {
            Some(tenant) => self.reload_tenant(pool, tenant),
            None => self.reload_shared(pool),
        }
        Ok(Outcome::Done)
    }

    /// Callers name only the child, so a credit is easily sent there when the budget is an ancestor's.
    fn check_owner(&self, pool: ScopeNumber, request: &QuotaCredit) -> Result<(), InvalidField> {
        let owner = request.rates.first().and_then(|named| {
            self.definitions.quotas_above(pool).find(|quota| {
                let rates = self.definitions.rates_of(quota, request.tenant.as_deref());
                rates.iter().any(|rate| named.has_window_of(rate))
            })
        });
        match owner.filter(|quota| quota.name != request.quota) {
            Some(quota) => {
                let owner = quoted(&quota.name);
                let allowed = format!("{owner}, because the budget belongs to that parent quota");
                Err(InvalidField::new("quota", quoted(&request.quota), allowed))
            }
            None => Ok(()),
        }
    }
}
