//! Describes a job or take, and builds its command.

use fermata_pool::command::{Command, Executor, JobRequest};
use fermata_pool::limits::{Align, JobLimit, Limit, LimitKind, Mode, QueueLimit, RateLimit, Style};
use fermata_pool::named_quota::{Length, Quota, QuotaRate, QuotaUse};
use fermata_pool::quota::{Cost, JobOptions, Report, Take};

/// A millisecond and a second, in microseconds.
pub(crate) const MS: i64 = 1_000;
pub(crate) const SECOND: i64 = 1_000_000;

pub(crate) const STYLES: [Style; 3] = [Style::Fixed, Style::Sliding, Style::TokenBucket];

/// The name of the usual quota. Only the pools of quotas begin with it.
pub(crate) const QUOTA: &str = "q";

/// The settings of a rate. A token bucket's burst is its count.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Window {
    pub(crate) count: u64,
    pub(crate) per_s: u64,
    pub(crate) style: Style,
}

impl Window {
    pub(crate) fn new(count: u64, per_s: u64, style: Style) -> Window {
        Window {
            count,
            per_s,
            style,
        }
    }

    pub(crate) fn length_us(self) -> i64 {
        self.per_s as i64 * SECOND
    }

    pub(crate) fn of_unit(self, unit: &str) -> QuotaRate {
        let length = Length::Seconds {
            per_seconds: self.per_s,
            style: self.style,
            burst: None,
        };
        QuotaRate::new(unit, self.count, length)
    }

    /// The quota with this rate of tokens.
    pub(crate) fn quota(self) -> Quota {
        let mut quota = Quota::new(QUOTA);
        quota.rates.push(self.of_unit("tokens"));
        quota
    }
}

/// A `rate` limit and the job's cost there.
#[derive(Clone, Debug)]
pub(crate) struct Key {
    pub(crate) name: String,
    pub(crate) window: Window,
    pub(crate) cost: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Kind {
    Job,
    /// A take from the quota that waits if it must (S86).
    WaitingTake,
    /// A take from the quota that passes at once or is denied.
    Take,
    /// A take from the first key (S72).
    KeyTake,
}

#[derive(Clone, Debug)]
pub(crate) struct Work {
    pub(crate) kind: Kind,
    /// The capacity key, which may be [`QUOTA`].
    pub(crate) pool: String,
    /// The slots of a pool without a quota; 0 means unlimited.
    pub(crate) slots: u64,
    /// The rate of a pool without a quota.
    pub(crate) window: Option<Window>,
    /// The cost in the quota's tokens, or in the pool's window.
    pub(crate) tokens: u64,
    /// The tokens that the completion reports.
    pub(crate) actual: Option<u64>,
    pub(crate) keys: Vec<Key>,
    /// The mode of the keys.
    pub(crate) mode: Option<Mode>,
    pub(crate) tenant: Option<String>,
    pub(crate) priority: i8,
    /// The weight on a worker; 0 if the caller executes the job.
    pub(crate) weight: u64,
    pub(crate) targets: Vec<String>,
    /// How long the job runs, or how long the client of a take pauses afterwards.
    pub(crate) run_us: i64,
}

impl Work {
    /// A job without a cost or tenant that runs for 1 ms.
    pub(crate) fn in_pool(pool: &str, slots: u64) -> Work {
        Work {
            kind: Kind::Job,
            pool: pool.into(),
            slots,
            window: None,
            tokens: 1,
            actual: None,
            keys: Vec::new(),
            mode: Some(Mode::Wait),
            tenant: None,
            priority: 0,
            weight: 0,
            targets: Vec::new(),
            run_us: MS,
        }
    }

    pub(crate) fn in_quota(tokens: u64) -> Work {
        Work {
            tokens,
            ..Work::in_pool(QUOTA, 0)
        }
    }

    pub(crate) fn key(mut self, name: &str, window: Window, cost: u64) -> Work {
        let name = name.into();
        self.keys.push(Key { name, window, cost });
        self
    }

    pub(crate) fn kind(self, kind: Kind) -> Work {
        Work { kind, ..self }
    }

    pub(crate) fn tenant(self, tenant: &str) -> Work {
        let tenant = Some(tenant.into());
        Work { tenant, ..self }
    }

    pub(crate) fn priority(self, priority: i8) -> Work {
        Work { priority, ..self }
    }

    pub(crate) fn weight(self, weight: u64) -> Work {
        Work { weight, ..self }
    }

    pub(crate) fn runs(self, run_us: i64) -> Work {
        Work { run_us, ..self }
    }

    pub(crate) fn is_governed(&self) -> bool {
        self.pool.starts_with(QUOTA)
    }

    pub(crate) fn command(&self, id: &str) -> Command {
        match self.kind {
            Kind::Job => self.submit(id),
            Kind::KeyTake => Command::Take(Box::new(Take {
                limit: self.rate_limit(&self.keys[0]),
                cost: self.keys[0].cost,
            })),
            Kind::Take | Kind::WaitingTake => {
                let mut take = Box::new(QuotaUse::new(&self.pool));
                take.costs = vec![self.token_cost(self.tokens)];
                take.tenant = self.tenant.as_deref().map(Into::into);
                take.priority = self.priority;
                if self.kind == Kind::WaitingTake {
                    (take.id, take.timeout_s) = (Some(id.into()), 30 * 86_400);
                }
                Command::UseQuota(take)
            }
        }
    }

    pub(crate) fn report(&self) -> Report {
        Report {
            costs: Vec::from_iter(self.actual.map(|it| self.token_cost(it))),
            throttle: None,
        }
    }

    fn submit(&self, id: &str) -> Command {
        let request = Box::new(JobRequest {
            id: id.into(),
            priority: Some(self.priority),
            limits: self.limits(),
            targets: Some(Vec::from_iter(
                self.targets.iter().map(|it| it.as_str().into()),
            ))
            .filter(|it| !it.is_empty()),
            executor: (self.weight == 0).then_some(Executor::Caller),
            ..JobRequest::default()
        });
        let of_keys = self.keys.iter().map(|key| Cost {
            window: format!("rate:{}", key.name).into(),
            amount: key.cost,
        });
        let costs = of_keys.chain([self.token_cost(self.tokens)]);
        let options = Box::new(JobOptions {
            // Naming the default cost would make the head a managed one (S64).
            costs: costs.filter(|it| it.amount != 1).collect(),
            tenant: self.tenant.as_deref().map(Into::into),
            drops_inherited_rates: false,
        });
        Command::SubmitWithOptions {
            request,
            options,
            key: None,
            trace: None,
        }
    }

    fn limits(&self) -> Vec<Limit> {
        let is_fixed = self.window.is_some_and(|it| it.style == Style::Fixed);
        let job = LimitKind::Job(JobLimit {
            amount: self.slots,
            rate: self.window.map_or(0, |it| it.count),
            window: self.window.map(|it| it.per_s),
            style: self.window.map(|it| it.style),
            align: is_fixed.then_some(Align::Utc),
            cap_key: Some(self.pool.as_str().into()),
            weight: Some(self.weight.max(1)),
            ..JobLimit::default()
        });
        let queue = match self.is_governed() {
            true => Limit::quota(&self.pool).kind,
            false => LimitKind::Queue(QueueLimit { amount: 100_000 }),
        };
        let keys = self.keys.iter().map(|it| self.rate_limit(it));
        let kinds = [job, queue].into_iter().chain(keys.map(LimitKind::Rate));
        let enabled = |kind| Limit {
            enabled: true,
            kind,
        };
        kinds.map(enabled).collect()
    }

    fn rate_limit(&self, key: &Key) -> RateLimit {
        RateLimit {
            key: key.name.as_str().into(),
            count: key.window.count,
            per_seconds: key.window.per_s,
            style: Some(key.window.style),
            burst: None,
            mode: self.mode,
        }
    }

    fn token_cost(&self, amount: u64) -> Cost {
        let window = match self.is_governed() {
            true => "tokens".into(),
            false => format!("cap:{}", self.pool).into(),
        };
        Cost { window, amount }
    }
}
