//! Receipts, tenant rows, and the bounds that keep one quota from harming another (S119–S122).

mod bounds;
mod receipts;
pub(crate) mod rows;

use fermata_pool::command::{Command, Settings};
use fermata_pool::limits::{Limit, Style};
use fermata_pool::named_quota::{Length, Quota, QuotaRate, QuotaUse};
use fermata_pool::outcome::Outcome;

use crate::quotas::harness::{Cluster, costs, job};

pub(crate) fn tokens(count: u64, per_seconds: u64, style: Style) -> QuotaRate {
    QuotaRate::new(
        "tokens",
        count,
        Length::Seconds {
            per_seconds,
            style,
            burst: None,
        },
    )
}

/// Stores a quota with these per-tenant rates.
pub(crate) fn put(name: &str, rates: &[QuotaRate]) -> Command {
    let mut quota = Box::new(Quota::new(name));
    quota.per_tenant.rates = rates.to_vec();
    Command::PutQuota {
        quota,
        if_revision: None,
        calendars: Vec::new(),
    }
}

fn request(quota: &str, tenant: usize, cost: u64) -> Box<QuotaUse> {
    let mut take = Box::new(QuotaUse::new(quota));
    (take.tenant, take.costs) = (Some(format!("t{tenant}").into()), costs("tokens", cost));
    take
}

pub(crate) fn take(quota: &str, tenant: usize, cost: u64) -> Command {
    Command::UseQuota(request(quota, tenant, cost))
}

fn permit(id: &str, quota: &str, tenant: usize, cost: u64) -> Command {
    job(id)
        .with([Limit::quota(quota)])
        .tenant(&format!("t{tenant}"))
        .cost("tokens", cost)
        .submit()
}

impl Cluster {
    /// One take of 1 token for each tenant. Returns how many passed.
    pub(crate) fn fill(&mut self, quota: &str, tenants: std::ops::Range<usize>) -> usize {
        let takes = Vec::from_iter(tenants.map(|tenant| take(quota, tenant, 1)));
        let outcomes = takes
            .chunks(1_000)
            .flat_map(|entry| self.apply_all(entry.to_vec()));
        outcomes.filter(|outcome| *outcome == Outcome::Done).count()
    }

    /// What a tenant has used of the quota's first per-tenant rate.
    fn used_by(&self, quota: &str, tenant: usize) -> u64 {
        let usage = self
            .state
            .quota_usage(quota, Some(&format!("t{tenant}")), self.now);
        usage.expect("a quota").rates[0].used
    }

    pub(crate) fn change_settings(&mut self, change: impl FnOnce(&mut Settings)) {
        let mut settings = Box::new(self.state.settings().clone());
        change(&mut settings);
        self.apply(Command::PutSettings {
            settings,
            if_revision: None,
        });
    }

    /// Applies empty entries as an idle leader does, and returns their number.
    fn finish_maintenance(&mut self) -> usize {
        (0..1_000)
            .take_while(|_| self.state.has_maintenance() && self.apply_all(Vec::new()).is_empty())
            .count()
    }
}
