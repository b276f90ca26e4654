//! The model's keys whose jobs have different counts (S197).

use fermata_pool::command::Executor;
use fermata_pool::limits::Style;
use fermata_pool::quota::Rate;

use super::gates::gates_of;
use super::hard_blockers::yields;
use super::history::{Gate, Job, Model, Number, Scope};
use super::holds::Hold;
use super::job_spec;
use super::turns::Head;

impl Model {
    /// The rate to whose count the job is held at a key, or a permit in its pool (S228).
    pub(crate) fn own_rate(&self, job: &Job<'_>, scope: &str) -> Option<Rate> {
        let (_, rate, _) = job_spec::rates(job)
            .into_iter()
            .find(|it| *it.0 == *scope)?;
        let is_own = if scope.starts_with("rate:") {
            self.has_format(7) && rate.style != Style::TokenBucket
        } else {
            self.has_format(8)
                && rate.style == Style::Sliding
                && job.plan.executor == Executor::Caller
                && (scope.starts_with("cap:") || scope.starts_with("event:"))
                && job.quota.is_none()
        };
        is_own.then_some(rate)
    }

    /// Whether two jobs wait for a gate in one count class.
    pub(crate) fn has_same_count_class(&self, job: &Job<'_>, other: &Job<'_>, gate: &Gate) -> bool {
        let Gate::Rate(scope) = gate else {
            return true;
        };
        let class = |job| {
            let own = self
                .own_rate(job, scope)
                .filter(|_| scope.starts_with("rate:"));
            own.map(|it| (it.count, it.window_s, it.style))
        };
        class(job) == class(other)
    }

    pub(crate) fn is_sliding(&self, gate: &Gate) -> bool {
        matches!(gate, Gate::Rate(scope) if scope.starts_with("rate:")
            && self.has_format(7)
            && self.window(scope).is_some_and(|it| it.settings.style == Style::Sliding))
    }

    /// The first plain head that waits for this gate, if it is a key with a sliding window.
    fn first_at_sliding_key(&self, gate: &Gate) -> Option<Head> {
        let jobs = self.is_sliding(gate).then(|| self.jobs())?;
        let waits = |it: &Head| {
            !it.is_managed
                && self
                    .wait_of(&jobs, it.job)
                    .is_some_and(|it| it.gate == *gate)
        };
        self.heads().into_iter().find(waits)
    }

    pub(crate) fn is_behind_at_sliding_key(&self, head: &Head, gate: &Gate) -> bool {
        !head.is_managed
            && self
                .first_at_sliding_key(gate)
                .is_some_and(|it| it.job != head.job)
    }

    /// Each key on whose settings the job disagrees with unfinished jobs, and those jobs.
    pub(crate) fn key_warnings_for(&self, number: Number) -> Vec<(String, Vec<Number>)> {
        let jobs = self.jobs();
        let shape_of = |rate: Rate| {
            let size = (rate.style == Style::TokenBucket).then_some((rate.count, rate.burst));
            (rate.style, rate.window_s, rate.align, size)
        };
        let shape = |job: &Job<'_>, scope: &str| {
            let mut rates = job.limits.map(|_| job_spec::rates(job))?.into_iter();
            let (_, rate, _) = rates.find(|it| *it.0 == *scope)?;
            Some(shape_of(rate))
        };
        let keys = job_spec::rates(&jobs[number]).into_iter().map(|it| it.0);
        let keys = keys.filter(|scope| self.has_format(7) && scope.starts_with("rate:"));
        let warning = |scope: Scope| {
            let ours = shape(&jobs[number], &scope);
            let differs = |it: &&Job<'_>| shape(it, &scope).is_some_and(|it| Some(it) != ours);
            let others = jobs.iter().filter(|it| !it.is_final()).filter(differs);
            let others = Vec::from_iter(others.map(|it| it.number));
            let window = self.window(&scope).filter(|it| it.newest.is_some());
            let of_window = window.is_some_and(|it| Some(shape_of(it.settings)) != ours);
            (!others.is_empty() || of_window).then(|| (scope.to_string(), others))
        };
        keys.filter_map(warning).collect()
    }

    fn waiter_of_other_count(&self, job: &Job<'_>, gate: &Gate) -> Option<Head> {
        let is_charged = matches!(gate, Gate::Rate(scope) if job_spec::cost(job, scope) > 0);
        if !self.is_sliding(gate) || !is_charged {
            return None;
        }
        let awaits =
            |(head, held): &Hold| held == gate && self.waits_for(head.job).as_ref() == Some(gate);
        let holders = self.holds().into_iter().filter(awaits).map(|it| it.0);
        let waiters = holders.chain(self.first_at_sliding_key(gate));
        waiters
            .filter(|it| !self.has_same_count_class(job, &self.job(it.job), gate))
            .min()
    }

    /// Whether a start of the job would delay an earlier head with another count at this gate.
    pub(crate) fn delays_waiter(&self, job: &Job<'_>, gate: &Gate) -> bool {
        let is_yielded = || {
            let mut waits = self.waits().into_iter();
            job.is_nested_work
                && waits.any(|(_, it)| it.kept.contains(gate) && yields(gate, &it.gate))
        };
        let first = self.waiter_of_other_count(job, gate);
        first.is_some_and(|first| first.rank < self.rank(job)) && !is_yielded()
    }

    pub(crate) fn key_of_delayed_waiter(&self, job: &Job<'_>) -> Option<Gate> {
        gates_of(job)
            .into_iter()
            .find(|it| self.delays_waiter(job, it))
    }

    /// Whether an earlier job with another count keeps this one from an open key.
    pub(crate) fn is_behind_other_count(&self, job: &Job<'_>, gate: &Gate) -> bool {
        matches!(gate, Gate::Rate(scope) if scope.starts_with("rate:"))
            && self.has_format(7)
            && (self.held_against(job).contains(gate) || self.delays_waiter(job, gate))
    }

    /// Whether a job that passes the holder of its own count would delay another count.
    pub(crate) fn delays_other_count(&self, holds: &[Hold], job: &Job<'_>, gate: &Gate) -> bool {
        let Gate::Rate(scope) = gate else {
            return false;
        };
        let delays = |(head, held): &Hold| {
            let holder = self.job(head.job);
            held == gate
                && !self.has_same_count_class(job, &holder, gate)
                && !self.leaves_enough(&holder, scope, job_spec::cost(job, scope))
        };
        holds.iter().any(delays) || self.waiter_of_other_count(job, gate).is_some()
    }
}
