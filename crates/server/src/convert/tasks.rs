//! Merges what a task declares into a stored event (S227, S251).
//!
//! Like a quota, an event is taken apart into named *settings*, so that a declaration changes only those that it names.

use std::collections::BTreeMap;
use std::fmt;

use fermata_api::bounds::EVENT_JOBS_MAX;
use fermata_api::events::EventDefinition;
use fermata_api::jobs::Priority;
use fermata_api::limits::{
    JobLimit, Limit, Mode, QueueLimit, RETRY_DELAY_S_DEFAULT, RateLimit, RetryLimit, Style,
    TimeLimit,
};
use fermata_api::problem::ProblemDetails;
use fermata_api::tasks::Task;
use fermata_pool::declaration::{Declarations, DeclaredValue};
use fermata_pool::limits::InvalidField;
use sha2::{Digest, Sha256};

use super::from_api::invalid;
use super::normalize;

#[derive(Clone, PartialEq)]
pub(crate) enum Setting {
    Max(u64),
    Quota(String),
    Job(JobLimit),
    Queue(u64),
    Rate(RateLimit),
    TimeLimit(u64),
    Retries(u64),
    RetryDelay(u64),
    RetryBackoff(u64),
    Schedule(Vec<String>),
    TimeZone(String),
    Notify(String),
    Priority(Priority),
}

impl Setting {
    /// The record of declarations stores it.
    pub(crate) fn name(&self) -> String {
        let name = match self {
            Self::Max(_) => "max",
            Self::Quota(_) => "quota",
            Self::Job(_) => "job limit",
            Self::Queue(_) => "queue",
            Self::Rate(rate) => return format!("rate {:?}", rate.key),
            Self::TimeLimit(_) => "time limit",
            Self::Retries(_) => "retries",
            Self::RetryDelay(_) => "retry delay",
            Self::RetryBackoff(_) => "retry backoff",
            Self::Schedule(_) => "schedule",
            Self::TimeZone(_) => "time zone",
            Self::Notify(_) => "notify",
            Self::Priority(_) => "priority",
        };
        name.to_owned()
    }

    /// The numbers by which a later declaration of a limit is recognized as the same.
    pub(crate) fn numbers(&self) -> DeclaredValue {
        match self {
            Self::Max(number)
            | Self::Queue(number)
            | Self::TimeLimit(number)
            | Self::Retries(number) => [*number, 0],
            Self::Rate(rate) => [rate.count, rate.per_seconds],
            // A window has at most 20 bits.
            Self::Job(job) => [job.amount, job.rate << 20 | job.window.unwrap_or(0)],
            Self::Quota(name) => {
                let hash = Sha256::digest(name);
                [
                    hash.first_chunk().map_or(0, |it| u64::from_le_bytes(*it)),
                    0,
                ]
            }
            _ => [0, 0],
        }
    }

    fn of_limit(limit: &Limit) -> Vec<Self> {
        match limit {
            Limit::Job(job) if job.enabled => vec![Self::Job(job.clone())],
            Limit::Queue(queue) if queue.enabled => vec![Self::Queue(queue.amount)],
            Limit::Rate(rate) if rate.enabled => vec![Self::Rate(rate.clone())],
            Limit::Time(time) if time.enabled => vec![Self::TimeLimit(time.duration)],
            Limit::Retry(retry) if retry.enabled => {
                let always = [
                    Self::Retries(retry.amount),
                    Self::RetryDelay(retry.duration),
                ];
                always
                    .into_iter()
                    .chain(retry.backoff.map(Self::RetryBackoff))
                    .collect()
            }
            _ => Vec::new(),
        }
    }

    /// What `old` becomes if it takes only the stricter parts of this setting. `None` if it stays.
    fn tightened(&self, old: Option<&Self>) -> Option<Self> {
        // In a `job` limit, 0 is unlimited.
        let lower = |new: u64, old: u64| {
            if new == 0 || old == 0 {
                new.max(old)
            } else {
                new.min(old)
            }
        };
        let stricter = match (self, old) {
            (
                Self::Max(_)
                | Self::Quota(_)
                | Self::Job(_)
                | Self::Queue(_)
                | Self::Rate(_)
                | Self::TimeLimit(_)
                | Self::Retries(0),
                None,
            ) => self.clone(),
            (Self::Max(new), Some(Self::Max(old))) => Self::Max(*new.min(old)),
            (Self::Queue(new), Some(Self::Queue(old))) => Self::Queue(*new.min(old)),
            (Self::TimeLimit(new), Some(Self::TimeLimit(old))) => Self::TimeLimit(*new.min(old)),
            (Self::Retries(new), Some(Self::Retries(old))) => Self::Retries(*new.min(old)),
            (Self::Rate(new), Some(Self::Rate(old)))
                if is_within((new.count, new.per_seconds), (old.count, old.per_seconds)) =>
            {
                Self::Rate(RateLimit {
                    count: new.count,
                    per_seconds: new.per_seconds,
                    ..old.clone()
                })
            }
            (Self::Job(new), Some(Self::Job(old))) => {
                let mut job = old.clone();
                job.amount = lower(new.amount, old.amount);
                let rate = |it: &JobLimit| (it.rate > 0).then_some((it.rate, it.window?));
                if rate(new).is_some_and(|new| rate(old).is_none_or(|old| is_within(new, old))) {
                    (job.rate, job.window) = (new.rate, new.window);
                }
                Self::Job(job)
            }
            _ => return None,
        };
        (Some(&stricter) != old).then_some(stricter)
    }
}

/// Whether a rate never allows more starts in the window of another. Each is a count and its seconds.
fn is_within((count, window_s): (u64, u64), (other_count, other_window_s): (u64, u64)) -> bool {
    count.saturating_mul(other_window_s.div_ceil(window_s.max(1))) <= other_count
}

impl fmt::Display for Setting {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Max(number)
            | Self::Queue(number)
            | Self::Retries(number)
            | Self::RetryBackoff(number) => write!(formatter, "{number}"),
            Self::TimeLimit(seconds) | Self::RetryDelay(seconds) => {
                write!(formatter, "{seconds} s")
            }
            Self::Quota(name) | Self::TimeZone(name) | Self::Notify(name) => {
                write!(formatter, "{name:?}")
            }
            Self::Schedule(expressions) => write!(formatter, "{:?}", expressions.join("; ")),
            Self::Priority(priority) => write!(formatter, "{}", priority.get()),
            Self::Rate(rate) if *rate == task_rate(&rate.key, rate.count, rate.per_seconds) => {
                write!(formatter, "{}/{}s", rate.count, rate.per_seconds)
            }
            Self::Rate(rate) => {
                formatter.write_str(&serde_json::to_string(rate).map_err(|_| fmt::Error)?)
            }
            Self::Job(job) => {
                formatter.write_str(&serde_json::to_string(job).map_err(|_| fmt::Error)?)
            }
        }
    }
}

fn task_rate(key: &str, count: u64, per_seconds: u64) -> RateLimit {
    RateLimit {
        style: Some(Style::Sliding),
        mode: Some(Mode::Wait),
        ..RateLimit::new(key, count, per_seconds)
    }
}

/// The settings of an event, by name.
#[derive(Clone, Default, PartialEq)]
pub(crate) struct Settings(BTreeMap<String, Setting>);

impl Settings {
    pub(crate) fn of(event: &EventDefinition) -> Self {
        let expressions = event.expressions();
        let fields = [
            event.max.map(Setting::Max),
            event.quota.clone().map(Setting::Quota),
            (!expressions.is_empty()).then(|| Setting::Schedule(expressions.to_vec())),
            event.time_zone.clone().flatten().map(Setting::TimeZone),
            event.notify.clone().flatten().map(Setting::Notify),
            Some(Setting::Priority(event.priority)),
        ];
        let limits = event.limits.iter().flat_map(Setting::of_limit);
        let all = fields.into_iter().flatten().chain(limits);
        Self(all.map(|it| (it.name(), it)).collect())
    }

    /// Validates a task, and returns what it declares, spelled as a stored event would have it.
    pub(crate) fn of_task(task: Task) -> Result<Self, ProblemDetails> {
        for (field, is_given, needed, has_needed) in [
            ("key", task.key.is_some(), "rate", task.rate.is_some()),
            (
                "retry_delay_s",
                task.retry_delay_s.is_some(),
                "retries",
                task.retries.is_some(),
            ),
            (
                "retry_backoff",
                task.retry_backoff.is_some(),
                "retries",
                task.retries.is_some(),
            ),
        ] {
            if is_given && !has_needed {
                return Err(invalid(InvalidField::new(
                    field,
                    "a value",
                    format!("none without {needed}"),
                )));
            }
        }
        if let Some(max) = task.max.filter(|max| !(1..=EVENT_JOBS_MAX).contains(max)) {
            return Err(invalid(InvalidField::new(
                "max",
                max.to_string(),
                format!("1 to {EVENT_JOBS_MAX}"),
            )));
        }
        let key = task.key.unwrap_or_else(|| format!("task:{}", task.name));
        let rate = task
            .rate
            .map(|it| task_rate(&key, it.count, it.per_seconds));
        let retry = task.retries.map(|amount| RetryLimit {
            backoff: task.retry_backoff,
            ..RetryLimit::new(amount, task.retry_delay_s.unwrap_or(RETRY_DELAY_S_DEFAULT))
        });
        let mut event = EventDefinition::new(task.name);
        event.limits = task.limits;
        event.limits.extend(rate.map(Limit::Rate));
        event.limits.extend(retry.map(Limit::Retry));
        event
            .limits
            .extend(task.time_limit_s.map(|it| TimeLimit::new(it).into()));
        (event.max, event.quota, event.schedule) = (task.max, task.quota, task.schedule);
        (event.time_zone, event.notify) = (Some(task.time_zone), Some(task.notify));
        event.priority = task.priority.unwrap_or_default();
        let mut settings = Self::of(&normalize::event_definition(event)?);
        settings.retain(|setting| match setting {
            Setting::Priority(_) => task.priority.is_some(),
            Setting::RetryDelay(_) => task.retries.is_none() || task.retry_delay_s.is_some(),
            _ => true,
        });
        Ok(settings)
    }

    /// Returns `event` with exactly these settings. Its other fields and its disabled limits stay.
    pub(crate) fn stored_in(&self, mut event: EventDefinition) -> EventDefinition {
        event
            .limits
            .retain(|limit| Setting::of_limit(limit).is_empty());
        (event.max, event.quota, event.priority) = (None, None, Priority::default());
        (event.schedule, event.time_zone, event.notify) = (Some(None), Some(None), Some(None));
        let (mut retries, mut delay_s, mut backoff) = (None, RETRY_DELAY_S_DEFAULT, None);
        for setting in self.iter().cloned() {
            match setting {
                Setting::Max(max) => event.max = Some(max),
                Setting::Quota(name) => event.quota = Some(name),
                Setting::Job(job) => event.limits.push(job.into()),
                Setting::Queue(amount) => event.limits.push(QueueLimit::new(amount).into()),
                Setting::Rate(rate) => event.limits.push(rate.into()),
                Setting::TimeLimit(seconds) => event.limits.push(TimeLimit::new(seconds).into()),
                Setting::Retries(amount) => retries = Some(amount),
                Setting::RetryDelay(seconds) => delay_s = seconds,
                Setting::RetryBackoff(factor) => backoff = Some(factor),
                Setting::Schedule(expressions) => event.schedule = Some(Some(expressions)),
                Setting::TimeZone(zone) => event.time_zone = Some(Some(zone)),
                Setting::Notify(target) => event.notify = Some(Some(target)),
                Setting::Priority(priority) => event.priority = priority,
            }
        }
        let retry = retries.map(|amount| RetryLimit {
            backoff,
            ..RetryLimit::new(amount, delay_s)
        });
        event.limits.extend(retry.map(Limit::Retry));
        event
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = &Setting> {
        self.0.values()
    }

    pub(crate) fn has(&self, setting: &Setting) -> bool {
        self.0.get(&setting.name()) == Some(setting)
    }

    pub(crate) fn retain(&mut self, keeps: impl Fn(&Setting) -> bool) {
        self.0.retain(|_, setting| keeps(setting));
    }

    pub(crate) fn rates(&self) -> impl Iterator<Item = &RateLimit> {
        self.iter().filter_map(|setting| match setting {
            Setting::Rate(rate) => Some(rate),
            _ => None,
        })
    }

    /// Makes the changes that lead from `old` to `new`, and leaves every other setting as it is.
    pub(crate) fn apply_changes(&mut self, old: &Self, new: &Self) {
        self.retain(|it| new.0.contains_key(&it.name()) || !old.0.contains_key(&it.name()));
        let changed = new.iter().filter(|it| !old.has(it));
        self.0.extend(changed.map(|it| (it.name(), it.clone())));
    }

    /// Sets what is `declared`, and removes what code has `applied` but no longer declares.
    pub(crate) fn define(&mut self, applied: &Self, declared: &Self) {
        self.apply_changes(applied, declared);
        self.0.extend(declared.0.clone());
    }

    /// Infers what code has applied to an event whose settings were stored before format 9. A value that code never
    /// declared is an admin's, and stays while the code declares what it did before.
    pub(crate) fn applied_by_code(&self, declared: &Self, record: &Declarations) -> Self {
        let was_declared = |it: &Setting| record.has(&it.name(), it.numbers());
        let owned = self.0.iter().filter(|(name, _)| record.owns(name));
        Self(
            owned
                .map(|(name, stored)| {
                    let edited = declared.0.get(name);
                    let edited = edited.filter(|it| was_declared(it) && !was_declared(stored));
                    (name.clone(), edited.unwrap_or(stored).clone())
                })
                .collect(),
        )
    }

    /// Applies the limits that are newly declared and stricter.
    pub(crate) fn tighten(&mut self, declared: &Self, record: &Declarations) {
        for (name, setting) in &declared.0 {
            if !record.has(name, setting.numbers())
                && let Some(stricter) = setting.tightened(self.0.get(name))
            {
                self.0.insert(name.clone(), stricter);
            }
        }
    }

    /// One line for each setting that `new` changes, such as `max: 5 -> 3`.
    pub(crate) fn changes(&self, new: &Self) -> Vec<String> {
        let text =
            |setting: Option<&Setting>| setting.map_or("none".to_owned(), Setting::to_string);
        let added = new.0.keys().filter(|name| !self.0.contains_key(*name));
        Vec::from_iter(self.0.keys().chain(added).filter_map(|name| {
            let (old, new) = (self.0.get(name), new.0.get(name));
            (old != new).then(|| format!("{name}: {} -> {}", text(old), text(new)))
        }))
    }
}
