//! Charges a bucket without a job (S72, S89).

use crate::engine::context::ApplyContext;
use crate::engine::definitions::check_count;
use crate::model::id::bucket_name;
use crate::model::job::{JobNumber, ScopeNumber};
use crate::model::limits::Style;
use crate::model::outcome::{Outcome, RateOutcome, Refusal};
use crate::model::quota::{HISTORY_RUNS_MAX, OPEN_WINDOWS_MAX, Take};
use crate::model::window::meter::{Charge, Meter};
use crate::state::Pool;
use crate::state::applicant::Applicant;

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
        self.record_take(scope, take);
        self.header.stats.acquired += 1;
        self.record_rate_check(scope, |_| None, RateOutcome::Acquired, context);
        Ok(Outcome::Done)
    }

    /// Gives a job's settings to those of its buckets' windows that only takes use (S89).
    pub(super) fn claim_take_windows(&mut self, it: &Applicant) {
        for (name, settings) in it.interned.buckets() {
            if let Some((scope, window)) = self.window_of_takes(name) {
                let sizes = self.named_rate_override(name);
                self.scopes.change(&scope, |scope| scope.window = None);
                self.convert_window(scope, (window, sizes), settings, Some(it.number()));
                self.drop_unused_scope(scope);
            }
        }
    }

    /// The open window of a bucket, if the next job's settings will replace its own.
    pub(crate) fn window_of_takes(&self, bucket: &str) -> Option<(ScopeNumber, Meter)> {
        let number = self.index.scope_names.get(bucket)?;
        let newest = self.scopes.get(number)?.window.as_ref()?.newest;
        let is_replaced = newest == JobNumber(0) && self.features().jobs_own_their_windows();
        is_replaced.then(|| self.named_window(bucket))?
    }

    fn admits_take(&self, scope: ScopeNumber, cost: u64) -> bool {
        self.first_rate_waiter(scope).is_none()
            && self.blocking_holder(scope, cost, self.now()).is_none()
            && self.is_rate_open(scope, cost, self.now())
    }
}
