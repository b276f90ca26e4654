//! The model's settlements, backoffs, throttles and takes (S65–S67, S72).

use super::commands::Response;
use super::coverage::Case;
use super::hard_blockers::yields;
use super::history::{Fact, Gate, Job, Model, Number, Scope};
use super::holds::Hold;
use super::job_spec;
use super::named_quotas::tenant_backoff_id;
use super::windows::Opening;
use fermata_pool::attribute::{Attribute, find_attribute};
use fermata_pool::command::Command;
use fermata_pool::quota::{Rate, Report, Take};
use fermata_pool::time::Instant;

impl Model {
    /// Executes a command of this module, or one about named quotas.
    pub(crate) fn quota_command(&mut self, command: &Command) -> Response {
        match command {
            Command::PutEventWith {
                event,
                if_revision,
                inherit_rates,
            } => {
                let put = Command::PutEvent {
                    event: event.clone(),
                    if_revision: *if_revision,
                };
                let drops = (!inherit_rates).then_some(Attribute::NoInheritedRates);
                self.put_event_with(&event.id, &put, drops.as_slice())
            }
            Command::BackOff { scope, for_s } => self.back_off(scope, *for_s),
            Command::ClearBackoff { scope } => {
                self.push(Fact::Backoff(Scope::from(&**scope), None));
                Response::Done
            }
            Command::PutLargeOverride { .. } => {
                self.configure(command);
                Response::Done
            }
            Command::Pause { scope, for_s, note } => self.start_pause(scope, *for_s, note),
            Command::Resume { scope } => self.resume(scope),
            Command::Take(take) => self.take(take),
            other => self.named_quota_command(other),
        }
    }

    pub(crate) fn put_event_with(
        &mut self,
        id: &str,
        put: &Command,
        attributes: &[Attribute],
    ) -> Response {
        let response = self.non_job_command(put, attributes);
        if matches!(response, Response::Stored(_)) {
            if attributes.contains(&Attribute::NoInheritedRates) {
                self.push(Fact::DropsRates(id.into()));
            }
            if let Some(timeout_s) = find_attribute!(attributes, QueueTimeout) {
                self.push(Fact::QueueTimeout(id.into(), *timeout_s));
            }
        }
        response
    }

    pub(crate) fn queue_timeout_of(&self, id: &str) -> Option<u64> {
        let last = self.facts.iter().rev().find_map(|fact| match fact {
            Fact::QueueTimeout(event, timeout_s) if **event == *id => Some(Some(*timeout_s)),
            Fact::Configured(Command::PutEvent { event, .. }) => (*event.id == *id).then_some(None),
            _ => None,
        });
        last.flatten()
    }

    /// The end of a backoff that is in effect.
    pub(crate) fn backoff(&self, name: &str) -> Option<Instant> {
        let last = self.facts.iter().rev().find_map(|fact| match fact {
            Fact::Backoff(scope, until) if **scope == *name => Some(*until),
            _ => None,
        });
        last.flatten().filter(|until| *until > self.now())
    }

    fn back_off(&mut self, scope: &str, for_s: u64) -> Response {
        let days = if self.has_format(3) { 32 } else { 1 };
        if !(1..=days * 86_400).contains(&for_s) {
            return Response::Refused("invalid_request");
        }
        let until = self.backoff(scope).max(Some(self.now().plus_s(for_s)));
        self.push(Fact::Backoff(scope.into(), until));
        Response::Done
    }

    /// Opens or updates the window for a start, overrun or take. Returns its number (S26).
    pub(crate) fn prepare_window(&mut self, scope: &Scope, settings: Rate, job: Number) -> usize {
        let scope = scope.clone();
        let Some(window) = self.window(&scope) else {
            self.push(Fact::Opened { scope, settings });
            return self.openings();
        };
        if window.takes_settings_of(job, settings) {
            self.push(Fact::SettingsChanged { scope, settings });
        }
        window.number
    }

    fn take(&mut self, take: &Take) -> Response {
        let settings = job_spec::bucket_rate(&take.limit);
        if !(1..=job_spec::capacity(&settings)).contains(&take.cost) {
            return Response::Refused("invalid_request");
        }
        let scope: Scope = format!("rate:{}", take.limit.key).into();
        let gate = Gate::Rate(scope.clone());
        let is_yielded = self.has_format(7)
            && (self.waits().iter())
                .any(|(_, it)| it.kept.contains(&gate) && yields(&gate, &it.gate));
        let is_awaited = self.heads().iter().any(|head| {
            self.waits_for(head.job).as_ref() == Some(&gate)
                && !self.is_oversized(&self.job(head.job), &gate)
                && !(head.is_managed && self.is_fair())
        });
        let is_ignored = |holder: &Job<'_>| {
            let rates = job_spec::rates(holder);
            let (_, rate, _) = rates.iter().find(|it| it.0 == scope).expect("a held key");
            let window = self
                .window(&scope)
                .unwrap_or_else(|| self.unused_window(&scope, *rate));
            let window = window.with_job_count(self.own_rate(holder, &scope));
            let fits = job_spec::cost(holder, &scope) + take.cost <= window.max();
            self.has_format(7)
                && self
                    .waits_for(holder.number)
                    .is_some_and(|it| yields(&gate, &it))
                && (window.window_s() > 60 || !fits)
        };
        let delays = |(head, held): &Hold| {
            let holder = self.job(head.job);
            *held == gate && !is_ignored(&holder) && !self.leaves_enough(&holder, &scope, take.cost)
        };
        if self.opening(&scope, take.cost, None) != Opening::Open
            || !is_yielded && is_awaited
            || self.holds().iter().any(delays)
        {
            return Response::Refused("rate_limited");
        }
        let is_held = self.holds().iter().any(|(_, held)| *held == gate);
        self.reach_if(is_held, Case::BackfillByTake);
        let is_used_by_jobs = self.window(&scope).is_some_and(|it| it.newest.is_some());
        if !(is_used_by_jobs && self.has_format(3)) {
            self.prepare_window(&scope, settings, Number::MAX);
        }
        self.push(Fact::Charged {
            scope,
            units: take.cost,
            job: None,
        });
        Response::Done
    }

    /// Gives a job's settings to the windows of its buckets that only takes use (S89).
    pub(crate) fn claim_windows(&mut self, number: Number) {
        if !self.has_format(3) {
            return;
        }
        for (scope, settings, _) in job_spec::rates(&self.job(number)) {
            let window = self.window(&scope).filter(|_| scope.starts_with("rate:"));
            if let Some(window) = window.filter(|it| it.newest.is_none()) {
                let mut next = window.continued_in(self.unused_window(&scope, settings), false);
                next.newest = Some(number);
                self.rewrite(&scope, Some(next));
            }
        }
    }

    /// Ends an active attempt with a report.
    pub(crate) fn report(
        &mut self,
        number: Number,
        code: i32,
        report: &Report,
        attributes: &[Attribute],
    ) {
        let is_interrupted = attributes.contains(&Attribute::Interrupted);
        if attributes.contains(&Attribute::NoRetry) {
            self.facts.push(Fact::RetryDeclined(number));
        }
        self.settle_account(number, &report.costs);
        for (scope, settings, _) in job_spec::rates(&self.job(number)) {
            if let Some(actual) = job_spec::amount_for(&self.job(number), &report.costs, &scope) {
                self.settle(number, scope, settings, actual);
            }
        }
        self.settle_former_ancestors(number, report);
        let Some(throttle) = &report.throttle else {
            if code == 0 && !is_interrupted && attributes.contains(&Attribute::Finished) {
                self.push(Fact::StopWithdrawn(number));
            }
            return self.end_attempt(number, code, is_interrupted);
        };
        let job = self.job(number);
        let returns = job.stop.is_none() && !job.is_last_attempt && job.throttles < 10;
        let pool = job_spec::pool_of(&job);
        let mut scopes: Vec<Scope> = job_spec::rates(&job).into_iter().map(|it| it.0).collect();
        match throttle.window.as_deref().map(Scope::from) {
            Some(named) if named == pool || scopes.contains(&named) => scopes = vec![named],
            _ if job.quota.is_some() => {
                scopes.retain(|scope| scope.starts_with("rate:"));
                scopes.push(pool);
            }
            _ if scopes.is_empty() => scopes = vec![pool],
            _ => {}
        }
        if let Some((quota, tenant)) = job.quota.zip(job.tenant())
            && attributes.contains(&Attribute::TenantOnly)
        {
            scopes = vec![tenant_backoff_id(quota, tenant)];
        }
        for scope in scopes {
            self.back_off(&scope, throttle.retry_after_s);
        }
        if !returns {
            return self.end_attempt(number, if code == 0 { 75 } else { code }, is_interrupted);
        }
        self.push(Fact::RequeuedByThrottle(number));
        self.push(Fact::Requeued {
            job: number,
            timeout: false,
        });
    }

    /// A surplus also returns to the parents that the quota has left since the start (S149).
    fn settle_former_ancestors(&mut self, number: Number, report: &Report) {
        let job = self.job(number);
        let (start, own) = (job.start.expect("an active job"), job_spec::rates(&job));
        let surplus = start.taken.iter().filter_map(|(scope, window, units)| {
            let scope = self.refunded_at(&job, (scope, *window))?;
            let unit = self
                .unit_at(&scope)
                .filter(|_| own.iter().all(|it| it.0 != scope))?;
            let actual = report.costs.iter().find(|cost| cost.window == unit)?.amount;
            Some(Fact::Surplus {
                job: number,
                attempt: start.attempt,
                scope,
                units: units.checked_sub(actual)?,
            })
        });
        for fact in Vec::from_iter(surplus) {
            self.push(fact);
        }
    }

    fn settle(&mut self, number: Number, scope: Scope, settings: Rate, actual: u64) {
        let job = self.job(number);
        let charged = job_spec::cost(&job, &scope);
        let start = job.start.expect("an active job");
        if actual > charged {
            self.claim_windows(number);
            self.prepare_window(&scope, settings, number);
            self.push(Fact::Charged {
                scope,
                units: actual - charged,
                job: Some(number),
            });
        } else if start
            .taken
            .iter()
            .any(|it| self.refunded_at(&job, (&it.0, it.1)).as_ref() == Some(&scope))
        {
            self.push(Fact::Surplus {
                job: number,
                attempt: start.attempt,
                scope,
                units: charged - actual,
            });
        }
    }

    pub(crate) fn inherits_rates(&self, id: &str) -> bool {
        let last = self.facts.iter().rev().find_map(|fact| match fact {
            Fact::DropsRates(event) if **event == *id => Some(false),
            Fact::Configured(Command::PutEvent { event, .. }) => (*event.id == *id).then_some(true),
            _ => None,
        });
        last.unwrap_or(true)
    }
}
