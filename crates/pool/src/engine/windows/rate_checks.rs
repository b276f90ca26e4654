//! Reports rate decisions to a leader that traces them. They are not part of the state (S44).

use crate::engine::Pool;
use crate::engine::context::ApplyContext;
use crate::model::interned_spec::InternedSpec;
use crate::model::job::ScopeNumber;
use crate::model::outcome::{RATE_CHECKS_PER_ENTRY_MAX, RateCheck, RateOutcome};
use crate::model::rate::{Rate, saturate};
use crate::model::scope::Gate;
use crate::parts::gates::Blocked;

impl Pool {
    /// Records a rate decision if recording is enabled (S44).
    pub(crate) fn record_rate_check(
        &self,
        number: ScopeNumber,
        declared: impl FnOnce(&str) -> Option<Rate>,
        outcome: RateOutcome,
        context: &mut ApplyContext,
    ) {
        if !self.records_rate_checks || context.checks.len() >= RATE_CHECKS_PER_ENTRY_MAX {
            return;
        }
        let Some(scope) = self.windows.scope(number) else {
            return;
        };
        let window = self.windows.live_window(number, scope, self.now());
        let settings = window.map(|window| window.settings);
        let Some(settings) = settings.or_else(|| declared(&scope.name)) else {
            return;
        };
        let settings = settings.under(self.windows.rate_override(number, scope));
        context.checks.push(RateCheck {
            key: scope.name.clone(),
            count: saturate(settings.count),
            window_s: settings.window_s,
            style: settings.style,
            outcome,
        });
    }

    /// Records a rate check if the blocking gate is a rate.
    pub(crate) fn record_blocked(
        &self,
        blocked: Blocked,
        interned: &InternedSpec,
        outcome: RateOutcome,
        context: &mut ApplyContext,
    ) {
        if let Gate::Rate(scope) = blocked.gate {
            self.record_rate_check(scope, |name| interned.rate_at(name), outcome, context);
        }
    }
}
