//! Charges a bucket without a job (S72, S89).

use crate::engine::ClusterState;
use crate::engine::context::ApplyContext;
use crate::model::id::bucket_name;
use crate::model::outcome::{Outcome, RateOutcome, Refusal};
use crate::model::quota::Take;
use crate::model::window::meter::Charge;

impl ClusterState {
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
        let charge = Charge {
            job: None,
            settings: take.rate(),
            cost: take.cost,
        };
        let scope = self.scopes().charge_named(&name, &charge).scope;
        self.recorder().record_take(scope, take);
        self.header.stats.acquired += 1;
        self.record_rate_check(scope, None, RateOutcome::Acquired, context);
        Ok(Outcome::Done)
    }
}
