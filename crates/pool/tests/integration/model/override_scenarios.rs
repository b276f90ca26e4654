//! Generates overrides, clears and resets that name the limits of a quota (S124, S126, S141).

use super::families::seen_by;
use super::history::Model;
use super::named_quota_scenarios::QuotaOperation;
use super::named_quotas::rates_of;
use super::scenarios::Operation;
use fermata_pool::command::Command;
use fermata_pool::format::LIMIT_OVERRIDES;
use fermata_pool::named_quota::{QuotaLimits, QuotaOverride, QuotaRate, QuotaReset};
use fermata_pool::time::Instant;
use proptest::option::weighted;
use proptest::prelude::*;
use proptest::sample::select;

#[derive(Clone, Copy, Debug)]
enum Action {
    Override,
    Clear,
    Reset,
}

/// An action on some limits of the n-th quota.
#[derive(Clone, Debug)]
pub(crate) struct Control {
    action: Action,
    quota: u8,
    tenant: Option<&'static str>,
    max: Option<u32>,
    /// A count for each rate that is named, by position.
    counts: [Option<u64>; 3],
    /// Names shared rates for a tenant, and the reverse.
    is_careless: bool,
    ends_ms: Option<i64>,
    note: &'static str,
}

impl Control {
    pub(crate) fn command(&self, model: &Model, now: Instant) -> Option<Command> {
        let quotas = model.quotas();
        let quota = quotas.get(usize::from(self.quota) % quotas.len().max(1));
        let quota = quota.filter(|_| model.has_format(LIMIT_OVERRIDES))?;
        let seen = seen_by(&model.facts, quota, self.tenant);
        let is_per_tenant = self.tenant.is_some() != self.is_careless;
        let defined = rates_of(&seen, is_per_tenant.then_some(""));
        let named = defined.into_iter().zip(self.counts);
        let rates = Vec::from_iter(named.filter_map(|((_, rate), count)| {
            Some(QuotaRate::new(&rate.unit, count?, rate.length.clone()))
        }));
        let max = (self.max).filter(|_| self.tenant.is_none() || self.is_careless);
        let owner = (quota.name.clone(), self.tenant.map(Box::from));
        Some(match self.action {
            Action::Override => {
                let mut request = Box::<QuotaOverride>::default();
                (request.quota, request.tenant) = owner;
                (request.max, request.rates, request.note) = (max, rates, self.note.into());
                let now = now.max(model.now());
                request.expires_at = self.ends_ms.map(|ms| now.plus_us(ms * 1_000));
                Command::OverrideQuota(request)
            }
            Action::Clear => {
                let mut limits = Box::<QuotaLimits>::default();
                (limits.quota, limits.tenant) = owner;
                (limits.max, limits.rates) = (max.is_some(), rates);
                Command::ClearQuotaOverride(limits)
            }
            Action::Reset => {
                let mut request = Box::<QuotaReset>::default();
                (request.quota, request.tenant) = owner;
                request.rates = rates;
                Command::ResetQuota(request)
            }
        })
    }
}

pub(crate) fn control() -> impl Strategy<Value = Operation> {
    let action = prop_oneof![
        4 => Just(Action::Override),
        2 => Just(Action::Clear),
        1 => Just(Action::Reset),
    ];
    let owner = (any::<u8>(), weighted(0.2, select(vec!["a", "b"])));
    let count = weighted(0.6, select(vec![0_u64, 1, 2, 8, 20]));
    let limits = (weighted(0.5, 0_u32..4), prop::array::uniform3(count));
    let ends_ms = weighted(0.7, select(vec![0_i64, 700, 1_000, 1_000, 3_000, 10_000]));
    let details = (ends_ms, select(vec!["", "one", "two"]));
    (action, owner, limits, prop::bool::weighted(0.1), details).prop_map(
        |(action, (quota, tenant), (max, counts), is_careless, (ends_ms, note))| {
            Operation::Named(QuotaOperation::Control(Control {
                action,
                quota,
                tenant,
                max,
                counts,
                is_careless,
                ends_ms,
                note,
            }))
        },
    )
}
