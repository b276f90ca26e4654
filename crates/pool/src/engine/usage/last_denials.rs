//! Remembers which rates have refused a request, for the condition of their quota and tenant (S163).

use alloc::vec::Vec;

use crate::engine::Pool;
use crate::parts::gates::Applicant;
use crate::parts::usage::LastDenial;

impl Pool {
    pub(crate) fn record_last_denials(&mut self, job: &Applicant) {
        let (gates, at) = (self.gates(), self.now());
        let short = Vec::from_iter(gates.needs_of(job).filter_map(|need| {
            let capacity = gates.rate_in_effect(&need).capacity();
            let (cost, used) = (need.cost, gates.read(&need, at).map_or(0, |it| it.used(at)));
            (capacity.saturating_sub(used) < cost)
                .then(|| (need.window().into_owned(), LastDenial { cost, used, at }))
        }));
        for (window, denial) in short {
            self.usage.last_denials.insert(window, denial);
        }
    }

    /// Records a rejected request whose cost exceeds a rate's whole capacity. It is not counted as
    /// a denial, so the quota's condition would otherwise miss it.
    pub(crate) fn record_oversized(&mut self, job: &Applicant) {
        if self.gates().check_quota_capacities(job).is_err() {
            self.record_last_denials(job);
        }
    }
}
