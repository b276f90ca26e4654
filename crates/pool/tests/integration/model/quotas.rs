//! The model's settlements, backoffs, throttles and takes (S65–S67, S72).

use super::commands::Response;
use super::history::{Fact, Gate, Model, Number, Scope};
use super::job_spec;
use super::windows::Opening;
use fermata_pool::command::Command;
use fermata_pool::quota::{Rate, Report, Take};
use fermata_pool::time::Instant;

impl Model {
    /// Executes a command of this module. Any other has no effect.
    pub(crate) fn quota_command(&mut self, command: &Command) -> Response {
        match command {
            Command::PutEventWith {
                event,
                if_revision,
                inherit_rates,
            } => {
                let response = self.non_job_command(&Command::PutEvent {
                    event: event.clone(),
                    if_revision: *if_revision,
                });
                if matches!(response, Response::Stored(_)) && !inherit_rates {
                    self.push(Fact::DropsRates(event.id.clone()));
                }
                response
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
            Command::Take(take) => self.take(take),
            _ => Response::Done,
        }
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
        if !(1..=86_400).contains(&for_s) {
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
        let is_awaited = self.heads().iter().any(|head| {
            self.waits_for(head.job).as_ref() == Some(&gate)
                && !self.is_oversized(&self.job(head.job), &gate)
        });
        if is_awaited || self.opening(&scope, take.cost) != Opening::Open {
            return Response::Refused("rate_limited");
        }
        self.prepare_window(&scope, settings, Number::MAX);
        self.push(Fact::Charged {
            scope,
            units: take.cost,
            job: None,
        });
        Response::Done
    }

    /// Ends an active attempt with a report.
    pub(crate) fn report(
        &mut self,
        number: Number,
        code: i32,
        report: &Report,
        is_interrupted: bool,
    ) {
        for cost in &report.costs {
            self.settle(number, &cost.window, cost.amount);
        }
        let Some(throttle) = &report.throttle else {
            return self.end_attempt(number, code, is_interrupted);
        };
        let job = self.job(number);
        let returns = job.stop.is_none() && job.throttles < 10;
        let pool = job_spec::pool_of(&job);
        let mut scopes: Vec<Scope> = job_spec::rates(&job).into_iter().map(|it| it.0).collect();
        match throttle.window.as_deref().map(Scope::from) {
            Some(named) if named == pool || scopes.contains(&named) => scopes = vec![named],
            _ if scopes.is_empty() => scopes = vec![pool],
            _ => {}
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

    fn settle(&mut self, number: Number, name: &str, actual: u64) {
        let job = self.job(number);
        let mut rates = job_spec::rates(&job).into_iter();
        let Some((scope, settings, _)) = rates.find(|it| *it.0 == *name) else {
            return;
        };
        let charged = job.plan.options.cost_of(name);
        let start = job.start.expect("an active job");
        let open = self
            .window(name)
            .map(|window| (scope.clone(), window.number));
        if actual > charged {
            self.prepare_window(&scope, settings, number);
            self.push(Fact::Charged {
                scope,
                units: actual - charged,
                job: Some(number),
            });
        } else if open.is_some_and(|open| start.taken.contains(&open)) {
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
