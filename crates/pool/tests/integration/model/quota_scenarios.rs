//! Adds tenants, costs, reports, backoffs, takes and large counts to any generated scenario.

use super::history::{Job, Model, Scope};
use super::job_spec;
use super::scenarios::{Operation, Scenario};
use super::strategies::{rate_limit, scope};
use fermata_pool::command::{Command, JobRequest};
use fermata_pool::limits::{COUNT_MAX, Limit, LimitKind};
use fermata_pool::quota::{Cost, JobOptions, Rate, Report, Take, Throttle};
use fermata_pool::trace::TraceContext;
use proptest::option::weighted;
use proptest::prelude::*;
use proptest::sample::select;

/// More additions than a scenario has operations, on average.
const ADDITIONS: usize = 97;

const TRACE: TraceContext = TraceContext {
    trace_id: [1; 16],
    span_id: [2; 8],
    flags: 1,
};

/// What to add to one command, whichever kind it is.
#[derive(Clone, Debug)]
pub(crate) struct Additions {
    /// Multiplies all counts.
    scale: u64,
    tenant: Option<&'static str>,
    /// For each window of a job, a cost in eighths of its capacity.
    eighths: Vec<Option<u64>>,
    /// A window that the job may not use.
    stray: Option<Box<str>>,
    retry_after_s: Option<u64>,
    drops_rates: bool,
}

impl Additions {
    fn scale(&self, count: u64) -> u64 {
        count.saturating_mul(self.scale).min(COUNT_MAX)
    }

    fn scale_limits(&self, limits: &mut [Limit]) {
        for limit in limits {
            let (count, burst) = match &mut limit.kind {
                LimitKind::Job(job) => (&mut job.rate, &mut job.burst),
                LimitKind::Rate(rate) => (&mut rate.count, &mut rate.burst),
                _ => continue,
            };
            (*count, *burst) = (self.scale(*count), burst.map(|burst| self.scale(burst)));
        }
    }

    fn costs(&self, job: &Job<'_>, cost: impl Fn(u64, u64) -> u64) -> Vec<Cost> {
        let rates = job.limits.map_or_default(|_| job_spec::rates(job));
        let of_window = |((window, rate, _), eighths): ((Scope, Rate, _), &Option<u64>)| {
            Some(Cost {
                window: Box::from(&*window),
                amount: cost(job_spec::capacity(&rate), (*eighths)?).min(COUNT_MAX),
            })
        };
        let costs = rates.into_iter().zip(&self.eighths).filter_map(of_window);
        let mut costs: Vec<Cost> = costs.collect();
        let stray = self.stray.clone();
        let stray = stray.filter(|stray| costs.iter().all(|cost| cost.window != *stray));
        costs.extend(stray.map(|window| Cost { window, amount: 2 }));
        costs
    }

    fn submit(&self, mut request: Box<JobRequest>, model: &Model) -> Command {
        self.scale_limits(&mut request.limits);
        let mut options = Box::new(JobOptions {
            costs: Vec::new(),
            tenant: self.tenant.map(Into::into),
            drops_inherited_rates: self.drops_rates,
        });
        if let Ok(plan) = model.plan(&request, &options) {
            let limits = model.resolve(&request, &plan);
            let job = model.applicant(&request, &plan, &limits);
            options.costs = self.costs(&job, |capacity, eighths| (capacity * eighths / 8).max(1));
        }
        Command::SubmitWithOptions {
            request,
            options,
            key: None,
            // The model ignores it, but snapshots and eviction must handle its row.
            trace: self.retry_after_s.map(|_| TRACE),
        }
    }

    fn report(&self, job: &str, model: &Model) -> Box<Report> {
        let actual = |capacity, eighths| capacity * eighths / 5;
        let costs = model.job_named(job).map(|job| self.costs(&job, actual));
        let costs = costs.unwrap_or_default();
        let named = costs.last().filter(|_| self.tenant.is_some());
        let throttle = self.retry_after_s.map(|retry_after_s| Throttle {
            retry_after_s,
            window: named.map(|cost| cost.window.clone()),
        });
        Box::new(Report { costs, throttle })
    }

    pub(crate) fn apply(&self, command: Command, model: &Model) -> Command {
        match command {
            Command::Submit(request) => self.submit(request, model),
            Command::Completed {
                job,
                attempt,
                code,
                description,
                from,
            } => Command::CompletedWithReport {
                report: self.report(&job, model),
                job,
                attempt,
                code,
                description,
                from,
            },
            Command::PutEvent {
                mut event,
                if_revision,
            } => {
                self.scale_limits(&mut event.limits);
                Command::PutEventWith {
                    event,
                    if_revision,
                    inherit_rates: self.retry_after_s.is_none(),
                }
            }
            Command::PutOverride { scope, mut sizes }
                if self.scale > 1 && sizes.count.is_some() =>
            {
                let count = self.scale(sizes.count.map_or(0, u64::from));
                sizes.count = Some(u32::try_from(count).unwrap_or(u32::MAX));
                Command::PutLargeOverride {
                    scope,
                    sizes,
                    count,
                }
            }
            Command::Take(mut take) => {
                take.limit.count = self.scale(take.limit.count);
                take.limit.burst = take.limit.burst.map(|burst| self.scale(burst));
                take.cost = self.scale(take.cost).div_ceil(2);
                Command::Take(take)
            }
            other => other,
        }
    }
}

fn additions(scale: u64, tenants: f64, costs: f64) -> impl Strategy<Value = Additions> {
    let eighths = prop_oneof![30 => 0_u64..=8, 1 => Just(16)];
    (
        weighted(tenants, select(vec!["a", "a", "b", "c"])),
        prop::collection::vec(weighted(costs, eighths), 4),
        weighted(0.02, any_scope()),
        weighted(0.2, select(vec![1_u64, 2, 30])),
        prop::bool::weighted(0.05),
    )
        .prop_map(
            move |(tenant, eighths, stray, retry_after_s, drops_rates)| Additions {
                scale,
                tenant,
                eighths,
                stray,
                retry_after_s,
                drops_rates,
            },
        )
}

fn any_scope() -> impl Strategy<Value = Box<str>> {
    prop_oneof![4 => scope(), 1 => Just("rate:r3".into())]
}

pub(crate) fn new_command() -> impl Strategy<Value = Command> {
    let take = (rate_limit(), 1_u64..5).prop_filter_map("a rate", |(limit, cost)| match limit {
        LimitKind::Rate(limit) => Some(Command::Take(Box::new(Take { limit, cost }))),
        _ => None,
    });
    let for_s = select(vec![0_u64, 1, 1, 2, 5, 86_400, 86_401]);
    prop_oneof![
        2 => take,
        2 => (any_scope(), for_s).prop_map(|(scope, for_s)| Command::BackOff { scope, for_s }),
        1 => any_scope().prop_map(|scope| Command::ClearBackoff { scope }),
    ]
}

/// Moves a submission to one of two pools, so that tenants meet there.
fn gather(operation: &mut Operation) {
    let Operation::Submit(request, _) = operation else {
        return;
    };
    for limit in &mut request.limits {
        if let LimitKind::Job(job) = &mut limit.kind
            && let Some(key) = &mut job.cap_key
        {
            *key = if key.ends_with(['0', '1', '2']) {
                "k1"
            } else {
                "k2"
            }
            .into();
        }
    }
}

pub(crate) fn with_quotas(
    plain: impl Strategy<Value = Scenario>,
) -> impl Strategy<Value = Scenario> {
    let scale = select(vec![1_u64, 4, 4, 70_000, 300_000_000_000]);
    let share = || select(vec![0.05, 0.5, 0.95]);
    let additions = (scale, share(), share()).prop_flat_map(|(scale, tenants, costs)| {
        prop::collection::vec(additions(scale, tenants, costs), ADDITIONS)
    });
    let commands = prop::collection::vec(weighted(0.15, new_command()), ADDITIONS);
    (plain, additions, commands, any::<bool>()).prop_map(
        |(mut scenario, additions, commands, gathers)| {
            let mut additions = additions.into_iter().cycle();
            let mut next = || additions.next().expect("an endless list");
            for command in &mut scenario.setup {
                *command = next().apply(command.clone(), &Model::default());
            }
            scenario.setup.insert(0, Command::RaiseFormat { to: 2 });
            for (step, command) in scenario.steps.iter_mut().zip(commands) {
                step.operations.extend(command.map(Operation::Plain));
                for operation in &mut step.operations {
                    if gathers {
                        gather(operation);
                    }
                    *operation = Operation::WithQuotas(Box::new(operation.clone()), next());
                }
            }
            scenario
        },
    )
}
