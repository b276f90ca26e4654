//! Counts denied takes and permits, and remembers which rates refused them (S154, S163).

use alloc::sync::Arc;
use alloc::vec::Vec;

use super::Recorder;
use crate::model::job::ScopeNumber;
use crate::model::series::Activity;
use crate::parts::gates::Applicant;
use crate::parts::usage::LastDenial;

impl Recorder<'_> {
    pub(crate) fn record_denials(
        &mut self,
        pool: ScopeNumber,
        tenant: Option<&Arc<str>>,
        denials: u64,
    ) {
        let activity = Activity {
            denials,
            ..Activity::default()
        };
        self.record_with_ancestors(pool, tenant, &activity);
    }

    /// Remembers each rate that has too little for the job, for the condition of its quota and tenant.
    pub(crate) fn record_last_denials(&mut self, job: &Applicant) {
        let (gates, at) = (self.gates(), self.now());
        let short = Vec::from_iter(gates.needs_of(job).filter_map(|need| {
            let capacity = gates.rate_in_effect(&need).capacity();
            let (cost, used) = (need.cost, gates.read(&need, at).map_or(0, |it| it.used(at)));
            (capacity.saturating_sub(used) < cost)
                .then(|| (need.id().into_owned(), LastDenial { cost, used, at }))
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
