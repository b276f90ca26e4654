//! Charges a bucket without a job (S72, S89).

use crate::engine::Pool;
use crate::engine::context::ApplyContext;
use crate::model::id::bucket_name;
use crate::model::outcome::{Outcome, RateOutcome, Refusal};
use crate::model::quota::Take;
use crate::model::window::meter::Charge;
use crate::parts::gates::Applicant;

impl Pool {
    pub(crate) fn take_from_bucket(
        &mut self,
        take: &Take,
        context: &mut ApplyContext,
    ) -> Result<Outcome, Refusal> {
        take.check().map_err(Refusal::Invalid)?;
        let name = bucket_name(&take.limit.key);
        let known = self.windows.number(&name);
        if known.is_some_and(|scope| !self.waiters_view().admits_take(scope, take.cost)) {
            return Err(Refusal::RateLimited);
        }
        self.windows.check_room(known, take.rate().style)?;
        let scope = self.windows.ensure_scope(&name, &mut self.header);
        let charge = Charge {
            job: None,
            settings: take.rate(),
            cost: take.cost,
        };
        self.charge(scope, &charge);
        self.record_take(scope, take);
        self.header.stats.acquired += 1;
        self.record_rate_check(scope, None, RateOutcome::Acquired, context);
        Ok(Outcome::Done)
    }

    /// Gives a job's settings to those of its buckets' windows that only takes have used, so that a
    /// take cannot set the limit for jobs (S89).
    pub(crate) fn claim_take_windows(&mut self, job: &Applicant) {
        for (name, settings) in job.interned.buckets() {
            if let Some((scope, window)) = self.windows.window_of_takes(name, &self.header) {
                let r#override = self.windows.named_rate_override(name);
                self.windows.detach(scope);
                self.convert_window(scope, (window, r#override), settings, Some(job.number()));
                self.scheduler().drop_unused_scope(scope);
            }
        }
    }
}
