//! How much a job's *inner* rates let it add to a shared rate (S118).
//!
//! The inner rates of a shared rate are the tenant's, and those of the quotas between it and the job.

use super::{Applicant, Gates, Need};
use crate::model::job::ScopeNumber;

impl Gates<'_> {
    /// The room for a rate of this unit and length in `pool`, or with `None` in a future ancestor of
    /// all the job's pools. Returns `None` if no inner rate has that unit.
    pub(crate) fn inner_room(
        self,
        job: &Applicant,
        pool: Option<ScopeNumber>,
        unit: &str,
        window_s: u32,
    ) -> Option<u64> {
        let now = self.now();
        let room = |need: Need<'_>| {
            let (rate, r#override) = (need.rate.settings(), self.override_of(&need));
            let used = self.read(&need, now).map_or(0, |window| window.used(now));
            // An honest overrun of a short rate must still reach a longer one, which tracks the bill.
            let limits = if rate.window_s < window_s { 2 } else { 1 };
            (limits * rate.under(r#override).capacity()).saturating_sub(used)
        };
        let of_descendants = job.quota_needs().filter(|need| {
            let ancestors = self.definitions.ancestors_of(need.pool);
            let is_below = pool.is_none_or(|pool| ancestors.contains(&pool));
            self.features().confines_to_child() && is_below
        });
        let needs = self.tenant_needs_of(job).chain(of_descendants);
        needs
            .filter(|need| *need.rate.unit == *unit)
            .filter(|need| !(job.skips_short_rates && need.rate.settings().is_short()))
            .map(room)
            .min()
    }
}
