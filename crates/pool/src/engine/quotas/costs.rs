//! Compares the numbers of a launch with those of its quota (S80, S81).

use crate::model::job::{Difference, Note};
use crate::model::limits::{Align, InvalidField};
use crate::model::mismatch;
use crate::model::named_quota::{Quota, QuotaRate, UNIT_DEFAULT};
use crate::model::rate::{Rate, RateOverride};
use crate::state::Pool;
use crate::state::applicant::Applicant;
use crate::state::index::interner::InternedSpec;
use alloc::boxed::Box;
use alloc::collections::BTreeSet;
use alloc::format;
use alloc::string::{String, ToString};
use alloc::vec::Vec;

impl Quota {
    /// The units that a cost may name.
    pub(crate) fn units(&self) -> BTreeSet<&str> {
        let counted = self.all_rates().map(|rate| &*rate.unit);
        counted.chain([UNIT_DEFAULT]).collect()
    }

    /// A warning for each number of a job's own limits that the quota does not have.
    pub(crate) fn differences(&self, spec: &InternedSpec) -> Vec<Note> {
        let mut notes = Vec::new();
        let mut warn = |what: &str, ours: String, theirs: String| {
            notes.push(Note::DiffersFromQuota(Box::new(Difference {
                what: what.into(),
                ours,
                theirs,
                job: (*self.name).into(),
            })));
        };
        let amount = u64::from(spec.rules.amount);
        if amount > 0 && self.max != Some(amount) {
            let theirs = self.max.map_or("none".into(), |max| max.to_string());
            warn(mismatch::AMOUNT, amount.to_string(), theirs);
        }
        let unaligned = |rate| Rate {
            align: Align::Utc,
            ..rate
        };
        let mut rates = self.rates.iter().map(QuotaRate::settings);
        if let Some(rate) = spec.pool_rate
            && rates.all(|it| unaligned(it) != unaligned(rate))
        {
            let requests = self.rates.iter().find(|it| *it.unit == *UNIT_DEFAULT);
            let first = requests.or(self.rates.first()).map(QuotaRate::settings);
            warn(
                mismatch::RATE,
                mismatch::rate(Some(rate)),
                mismatch::rate(first),
            );
        }
        if let Some(queue) = spec.rules.queue.filter(|it| u64::from(*it) != self.queue) {
            warn(
                mismatch::QUEUE_AMOUNT,
                queue.to_string(),
                self.queue.to_string(),
            );
        }
        notes
    }
}

impl Pool {
    /// Rejects a cost that can never fit a rate of the job's quota.
    pub(crate) fn check_quota_capacities(&self, it: &Applicant) -> Result<(), InvalidField> {
        let declared = RateOverride::default();
        let Some(need) = self
            .needs_of(it)
            .find(|need| need.units(declared).is_none())
        else {
            return Ok(());
        };
        let reserve = need.reserve(declared);
        let most = need.rate.settings().capacity() - reserve;
        let less = if reserve > 0 { " less its reserve" } else { "" };
        let allowed = format!("at most {most}, the capacity of {:?}{less}", need.window);
        let is_by_id = it
            .options()
            .costs
            .iter()
            .any(|it| *it.window == *need.window);
        let field = if is_by_id {
            &*need.window
        } else {
            &need.rate.unit
        };
        Err(InvalidField::new(field, need.cost, allowed).under("cost"))
    }
}
