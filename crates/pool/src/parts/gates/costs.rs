//! Rejects costs that name none of a job's windows, or can never fit one (S62, S81).

use alloc::boxed::Box;
use alloc::collections::BTreeSet;
use alloc::format;
use alloc::string::{String, ToString};
use alloc::vec::Vec;

use fermata_ids::amount::{MONEY, number};

use crate::model::id::is_unit;
use crate::model::interned_spec::InternedSpec;
use crate::model::job::{Difference, Note};
use crate::model::limits::{Align, InvalidField};
use crate::model::mismatch;
use crate::model::named_quota::{Quota, QuotaRate, UNIT_DEFAULT};
use crate::model::quota::Cost;
use crate::model::rate::{Rate, RateOverride};
use crate::parts::gates::Gates;
use crate::parts::gates::applicant::Applicant;
use crate::parts::gates::needs::{JobWindow, Need};

impl Gates<'_> {
    /// Rejects a cost of the job for a window or unit that it does not use (S62, S81).
    pub(crate) fn check_cost_names(self, job: &Applicant, pool: &str) -> Result<(), InvalidField> {
        let is_counted = |cost: &Cost| job.records(&cost.window);
        if job.options().costs.iter().all(is_counted) {
            return Ok(());
        }
        let windows = self.windows_of(job, pool);
        check_names(job, pool, &windows, job.options().costs.iter())
    }

    /// Rejects a cost above the declared capacity of its window (S62, S81).
    pub(crate) fn check_capacities(self, job: &Applicant, pool: &str) -> Result<(), InvalidField> {
        self.check_quota_capacities(job)?;
        if job.quota.is_some() && job.interned.rules.buckets.is_empty() {
            return Ok(());
        }
        for window in self.windows_of(job, pool) {
            let capacity = window.rate.capacity();
            // The quota's rates, which have a unit, are checked above.
            if window.of_quota.is_none() && window.cost > capacity {
                let allowed = format!("1 to {capacity}, the capacity of that window");
                return Err(InvalidField::new(window.name, window.cost, allowed).under("cost"));
            }
        }
        Ok(())
    }

    /// The rate's override if it raises the capacity. Work that exceeds a lowered one waits for its end.
    pub(crate) fn raising_override(self, need: &Need<'_>) -> RateOverride {
        let (r#override, rate) = (self.override_of(need), need.rate.settings());
        let raises = rate.under(r#override).capacity() > rate.capacity();
        if raises && (r#override.belongs_to_quota || r#override.credit > 0) {
            r#override
        } else {
            RateOverride::default()
        }
    }

    /// Rejects a cost that can never fit a rate of the job's quota.
    pub(crate) fn check_quota_capacities(self, job: &Applicant) -> Result<(), InvalidField> {
        let declared = RateOverride::default();
        let mut costs = job.tenant_costs().chain(job.quota_needs());
        // Most costs fit, which needs no lookup of the tenant.
        if costs.all(|need| need.units(declared).is_some()) {
            return Ok(());
        }
        let mut needs = self
            .needs_of(job)
            .map(|need| (self.raising_override(&need), need));
        let Some((r#override, need)) =
            needs.find(|(r#override, need)| need.units(*r#override).is_none())
        else {
            return Ok(());
        };
        let (window, reserve) = (need.id(), need.reserve(r#override));
        let most = need.rate.settings().under(r#override).capacity() - reserve;
        let less = if reserve > 0 { " less its reserve" } else { "" };
        let whose = if need.is_tenants() {
            "the tenant's"
        } else {
            "the"
        };
        let ancestor = job
            .level(need.pool)
            .filter(|_| need.pool != job.pool)
            .map_or_default(|level| format!(" of quota {:?}", level.stored.quota.name));
        let [cost, most] = [need.cost, most].map(|count| match &*need.rate.unit {
            MONEY => format!("{count} ({})", number(MONEY, count)),
            _ => count.to_string(),
        });
        let allowed = format!(
            "at most {most}, the capacity of {whose} rate {}{ancestor}{less}",
            need.rate.name()
        );
        if need.cost > job.cost_of_rate(&window, &need.rate.unit) {
            return Err(InvalidField::new(&*need.rate.unit, cost, allowed).under("cost_max"));
        }
        let is_by_id = job.options().costs.iter().any(|it| *it.window == *window);
        let field = if is_by_id { &*window } else { &need.rate.unit };
        Err(InvalidField::new(field, cost, allowed).under("cost"))
    }
}

/// The error for a window that is not among a job's `windows`.
pub(crate) fn unknown_window<'a>(
    field: &str,
    given: &str,
    windows: impl Iterator<Item = &'a str>,
) -> InvalidField {
    let names: Vec<String> = windows.map(|name| format!("\"{name}\"")).collect();
    let allowed = if names.is_empty() {
        "no window, because the job has no rate limit".into()
    } else {
        format!("one of the job's windows: {}", names.join(", "))
    };
    InvalidField::new(field, format!("\"{given}\""), allowed)
}

/// Checks that each cost names a window of the job, or its quota's pool or one of its units.
pub(crate) fn check_names<'a>(
    job: &Applicant,
    pool: &str,
    windows: &[JobWindow<'_>],
    mut costs: impl Iterator<Item = &'a Cost>,
) -> Result<(), InvalidField> {
    let names = || windows.iter().map(|window| &*window.name);
    let is_of_quota = |name: &str| name == pool || name == UNIT_DEFAULT || job.records(name);
    let is_known = |name: &str| {
        names().any(|window| window == name) || (job.quota.is_some() && is_of_quota(name))
    };
    let Some(Cost { window, .. }) = costs.find(|cost| !is_known(&cost.window)) else {
        return Ok(());
    };
    if job.quota.is_none() || !is_unit(window) {
        return Err(unknown_window("cost", window, names()));
    }
    let units = BTreeSet::from_iter(job.levels().flat_map(|level| level.stored.quota.units()));
    let allowed = format!(
        "one of the quota's units: {}",
        Vec::from_iter(units).join(", ")
    );
    Err(InvalidField::new("cost", format!("\"{window}\""), allowed))
}

impl Quota {
    /// The units that a cost may name.
    #[must_use]
    pub fn units(&self) -> BTreeSet<&str> {
        let former = self.former_units.iter().map(|unit| &**unit);
        self.defined_units()
            .chain(former)
            .chain([UNIT_DEFAULT])
            .collect()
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
