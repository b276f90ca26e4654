//! What a reset is about to discard (S126).

use alloc::boxed::Box;
use alloc::vec;
use alloc::vec::Vec;

use super::Auditor;
use crate::model::audit::{Field, Value};
use crate::model::named_quota::QuotaRate;
use crate::model::quota_controls::QuotaReset;

/// How many windows the record of a cluster-wide reset lists, from the largest down.
const LISTED_MAX: usize = 64;

#[derive(Default)]
pub(super) struct Discards {
    amounts: Vec<(Box<str>, u64)>,
    tenant: Option<Box<str>>,
    /// Without amounts, because adding them up would visit every tenant.
    rates_of_all_tenants: Vec<QuotaRate>,
}

impl Discards {
    pub(super) fn fields(&self) -> Vec<(Field, Value)> {
        let mut fields = vec![(Field::Discarded, Value::Amounts(self.amounts.clone()))];
        if let Some(tenant) = &self.tenant {
            fields.push((Field::Tenants, Value::Texts(vec![tenant.clone()])));
        }
        if !self.rates_of_all_tenants.is_empty() {
            fields.push((
                Field::TenantRates,
                Value::Rates(self.rates_of_all_tenants.clone()),
            ));
        }
        fields
    }
}

impl Auditor<'_> {
    pub(super) fn discards_of_quota(self, request: &QuotaReset) -> Option<Discards> {
        let quota = &self
            .gates
            .definitions
            .quota_named(&request.quota)
            .ok()?
            .1
            .quota;
        let tenant = request.tenant.as_deref();
        let rates = self
            .gates
            .definitions
            .rates_of(quota, tenant)
            .iter()
            .filter(|rate| request.covers(rate));
        let amounts = rates.map(|rate| {
            (
                rate.name().into(),
                self.gates.used_of(&quota.window_id(rate, tenant)),
            )
        });
        Some(Discards {
            amounts: amounts.collect(),
            tenant: request.tenant.clone(),
            rates_of_all_tenants: request.rates_of_all_tenants(quota),
        })
    }

    pub(super) fn discards_of_scope(self, id: &str) -> Discards {
        let of_quota = self.gates.definitions.quota_of_pool(id).and_then(|quota| {
            self.discards_of_quota(&QuotaReset {
                quota: quota.name.clone(),
                tenant: None,
                rates: quota.all_rates().cloned().collect(),
            })
        });
        of_quota.unwrap_or_else(|| Discards {
            amounts: vec![(id.into(), self.gates.used_of(id))],
            ..Discards::default()
        })
    }

    pub(super) fn discards_of_all(self, keeps_budgets: bool) -> Discards {
        let now = self.gates.now();
        let used = self.gates.windows.iter().filter_map(|(number, scope)| {
            Some((
                self.gates.windows.read(number, now)?.used(now),
                &*scope.name,
            ))
        });
        let is_kept = |id| keeps_budgets && self.gates.definitions.is_long_rate(id);
        let mut used = Vec::from_iter(used.filter(|(_, id)| !is_kept(id)));
        used.sort_unstable();
        let largest = used.into_iter().rev().take(LISTED_MAX);
        Discards {
            amounts: largest.map(|(used, id)| (id.into(), used)).collect(),
            ..Discards::default()
        }
    }
}
