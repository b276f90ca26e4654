//! Reports rate decisions to a leader that traces them. They are not part of the state (S44).

use crate::engine::ClusterState;
use crate::engine::context::ApplyContext;
use crate::model::job::ScopeNumber;
use crate::model::outcome::{RATE_CHECKS_PER_ENTRY_MAX, RateCheck, RateOutcome};
use crate::model::rate::{Rate, saturate};
use crate::model::scope::Gate;
use crate::model::trace::TraceContext;
use crate::parts::gates::Applicant;
use crate::parts::gates::Blocked;

impl ClusterState {
    /// Records a rate decision if recording is enabled (S44). A take from a bucket has no `job`.
    pub(crate) fn record_rate_check(
        &self,
        number: ScopeNumber,
        job: Option<&Applicant>,
        outcome: RateOutcome,
        context: &mut ApplyContext,
    ) {
        if !self.may_record(context) {
            return;
        }
        let Some(scope) = self.windows.scope(number) else {
            return;
        };
        let window = self.windows.live_window(number, scope, self.now());
        let settings = window.map(|window| window.settings);
        let Some(settings) = settings.or_else(|| job?.interned.rate_at(&scope.name)) else {
            return;
        };
        let settings = settings.under(self.windows.rate_override(number, scope));
        let check = rate_check(&scope.name, settings, outcome);
        context.checks.push((check, self.trace_of(job)));
    }

    /// Records a rate check if the blocking gate is a rate.
    pub(crate) fn record_blocked(
        &self,
        blocked: Blocked,
        job: &Applicant,
        outcome: RateOutcome,
        context: &mut ApplyContext,
    ) {
        if let Gate::Rate(scope) = blocked.gate {
            self.record_gate(job, scope, outcome, context);
        }
    }

    /// Records the decision at one of a job's rates, which may be in its tenant's row.
    pub(crate) fn record_gate(
        &self,
        job: &Applicant,
        scope: ScopeNumber,
        outcome: RateOutcome,
        context: &mut ApplyContext,
    ) {
        if !scope.is_tenant_gate() {
            return self.record_rate_check(scope, Some(job), outcome, context);
        }
        if self.may_record(context)
            && let Some(need) = job
                .tenant_costs()
                .find(|need| need.rate.tenant_gate() == scope)
        {
            let id = need.id();
            let settings = need
                .rate
                .settings()
                .under(self.windows.named_rate_override(&id));
            let check = rate_check(&id, settings, outcome);
            context.checks.push((check, self.trace_of(Some(job))));
        }
    }

    fn trace_of(&self, job: Option<&Applicant>) -> Option<TraceContext> {
        self.jobs.trace_context(job?.number())
    }

    fn may_record(&self, context: &ApplyContext) -> bool {
        self.records_rate_checks && context.checks.len() < RATE_CHECKS_PER_ENTRY_MAX
    }
}

fn rate_check(id: &str, settings: Rate, outcome: RateOutcome) -> RateCheck {
    RateCheck {
        key: id.into(),
        count: saturate(settings.count),
        window_s: settings.window_s,
        style: settings.style,
        outcome,
    }
}
