//! Remembers which rates have refused a request, for the condition of their quota and tenant (S163).

use alloc::vec::Vec;

use crate::engine::Pool;
use crate::model::attribute::{Attribute, find_attribute};
use crate::model::command::Command;
use crate::model::limits::Limit;
use crate::model::named_quota::QuotaUse;
use crate::model::outcome::Refusal;
use crate::parts::gates::Applicant;
use crate::parts::usage::Shortfall;

impl Pool {
    pub(crate) fn record_shortfalls(&mut self, job: &Applicant) {
        let (gates, at) = (self.gates(), self.now());
        let short = Vec::from_iter(gates.needs_of(job).filter_map(|need| {
            let capacity = need
                .rate
                .settings()
                .under(gates.override_of(&need))
                .capacity();
            let (cost, used) = (need.cost, gates.read(&need, at).map_or(0, |it| it.used(at)));
            (capacity.saturating_sub(used) < cost)
                .then(|| (need.window().into_owned(), Shortfall { cost, used, at }))
        }));
        for (window, shortfall) in short {
            self.usage.shortfalls.insert(window, shortfall);
        }
    }

    /// A take or launch that costs more than a whole rate is invalid, and leaves no other trace.
    pub(crate) fn record_oversized(
        &mut self,
        command: &Command,
        attributes: &[Attribute],
        refusal: &Refusal,
    ) -> Option<()> {
        matches!(refusal, Refusal::Invalid(fault) if fault.field.starts_with("cost"))
            .then_some(())?;
        let request = match command {
            Command::UseQuota(take) if !take.is_charge => (**take).clone(),
            Command::Launch(launch) => QuotaUse {
                costs: find_attribute!(attributes, Costs)
                    .cloned()
                    .unwrap_or_default(),
                tenant: find_attribute!(attributes, Tenant).cloned(),
                ..QuotaUse::new(launch.limits.iter().find_map(Limit::quota_name)?)
            },
            _ => return None,
        };
        self.record_shortfalls(&self.describe_use(&request).ok()?.with_costs_max(attributes));
        Some(())
    }
}
