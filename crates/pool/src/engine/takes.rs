//! Charges a bucket without a job (S72).

use crate::engine::context::ApplyContext;
use crate::engine::definitions::check_count;
use crate::model::id::bucket_name;
use crate::model::job::ScopeNumber;
use crate::model::limits::Style;
use crate::model::outcome::{Outcome, RateOutcome, Refusal};
use crate::model::quota::{HISTORY_RUNS_MAX, OPEN_WINDOWS_MAX, Take};
use crate::model::window::meter::Charge;
use crate::state::Pool;

impl Pool {
    pub(super) fn take(
        &mut self,
        take: &Take,
        context: &mut ApplyContext,
    ) -> Result<Outcome, Refusal> {
        take.check().map_err(Refusal::Invalid)?;
        let name = bucket_name(&take.limit.key);
        let known = self.index.scope_names.get(&*name).copied();
        if known.is_some_and(|scope| !self.admits_take(scope, take.cost)) {
            return Err(Refusal::RateLimited);
        }
        let scope = known.and_then(|scope| self.scopes.get(&scope));
        let is_open = scope.is_some_and(|scope| scope.window.is_some());
        check_count(is_open, self.index.expiries.len(), OPEN_WINDOWS_MAX)?;
        let is_sliding = take.rate().style == Style::Sliding;
        check_count(!is_sliding, self.history.runs.len(), HISTORY_RUNS_MAX)?;
        let scope = self.scope_of(&name);
        let charge = Charge {
            job: None,
            settings: take.rate(),
            cost: take.cost,
        };
        self.charge(scope, &charge);
        self.header.stats.acquired += 1;
        self.record_rate_check(scope, |_| None, RateOutcome::Acquired, context);
        Ok(Outcome::Done)
    }

    fn admits_take(&self, scope: ScopeNumber, cost: u64) -> bool {
        self.first_rate_waiter(scope).is_none()
            && self.index.managed.rate_holder(scope).is_none()
            && self.is_rate_open(scope, cost, self.now())
    }
}
