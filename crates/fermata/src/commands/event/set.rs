//! `fermata event set`: merges flags into the stored event, and reports what changed.

use fermata_api::bounds::{AMOUNT_MAX, BACKOFF_MAX, DURATION_S_MAX, EVENT_JOBS_MAX, RETRIES_MAX};
use fermata_api::events::EventDefinition;
use fermata_api::jobs::Priority;
use fermata_api::limits::{Limit, QueueLimit, RETRY_DELAY_S_DEFAULT, RetryLimit, TimeLimit};
use fermata_api::params::Params;
use fermata_api::problem::ErrorCode;
use fermata_client::Client;
use fermata_server::normalize::cron_expression;
use serde::Serialize;

use super::schedule;
use crate::commands::apply::KnownTargets;
use crate::commands::apply::{Outcome, found};
use crate::config::arguments::{Clearable, id, key, number, or_none, priority};
use crate::config::definitions::read_params;
use crate::config::duration::seconds;
use crate::error::CommandError;
use crate::output::logging::warn;
use crate::output::printer::Printer;
use crate::text::{json_name, printable};

/// Each concurrent edit of the event costs one attempt.
const ATTEMPTS_MAX: u32 = 5;
/// As in a new quota.
const QUEUE_DEFAULT: u64 = 10_000;

#[derive(Debug, clap::Args)]
#[command(after_help = "\
An existing event keeps whatever the flags do not mention, and `none` removes a value. --max applies
at once, on top of the quota's limits. The other flags apply to jobs that are submitted later. For
rates, categories, workflows and start actions, use `fermata apply`.

Examples:
  fermata event set stock --quota vendor --max 1 --retries 2 --time-limit 10m
  fermata event set report --targets eu --params '{\"format\": \"pdf\"}'
  fermata event set stock --schedule '0 2 * * *' --time-zone Europe/Berlin --notify alert
  fermata event set stock --max none")]
pub(super) struct SetArgs {
    /// Event id
    #[arg(value_parser = id)]
    id: String,
    /// Quota that its jobs run under
    #[arg(long, value_name = "NAME|none", value_parser = or_none(key))]
    quota: Option<Clearable<String>>,
    /// Its jobs that may run at once; 1 means that they never overlap
    #[arg(long, value_name = "NUMBER|none", value_parser = or_none(number(1..=EVENT_JOBS_MAX)))]
    max: Option<Clearable<u64>>,
    /// Times that a failed job is retried
    #[arg(long, value_name = "NUMBER|none", value_parser = or_none(number(0..=RETRIES_MAX)))]
    retries: Option<Clearable<u64>>,
    /// Time before each retry; 10s at first
    #[arg(long, value_name = "DURATION", value_parser = seconds(0..=DURATION_S_MAX))]
    retry_delay: Option<u64>,
    /// Multiply that time by this factor after each retry, up to a day; 1 at first
    #[arg(long, value_name = "FACTOR", value_parser = number(1..=BACKOFF_MAX))]
    retry_backoff: Option<u64>,
    /// Stop a job that has run for this long
    #[arg(long, value_name = "DURATION|none", value_parser = or_none(seconds(1..=DURATION_S_MAX)))]
    time_limit: Option<Clearable<u64>>,
    /// Jobs that may wait, unless it has a quota; 0 means that none waits
    #[arg(long, value_name = "NUMBER|none", value_parser = or_none(number(0..=AMOUNT_MAX)))]
    queue: Option<Clearable<u64>>,
    /// Abort a job that has not started after this time; 0 means now or never
    #[arg(long, value_name = "DURATION|none", value_parser = or_none(seconds(0..=DURATION_S_MAX)))]
    queue_timeout: Option<Clearable<u64>>,
    /// Workers and groups that may run its jobs, replacing the earlier ones; may be repeated
    #[arg(long, alias = "target", value_name = "ID,…|none", value_delimiter = ',', value_parser = id)]
    targets: Vec<String>,
    /// Default priority of its jobs, from -100 to 100
    #[arg(long, value_name = "NUMBER", allow_negative_numbers = true, value_parser = priority)]
    priority: Option<Priority>,
    /// Default parameters of its jobs; `@FILE` reads them from a file, `-` from stdin
    #[arg(long, value_name = "JSON|none")]
    params: Option<String>,
    /// Display name
    #[arg(long, value_name = "TEXT|none")]
    title: Option<String>,
    /// Submit a job at the times of this cron expression, replacing the earlier ones; may be repeated
    #[arg(long, value_name = "CRON|none")]
    schedule: Vec<String>,
    /// IANA time zone of the schedule; UTC by default
    #[arg(long, value_name = "ZONE|none", value_parser = or_none(key))]
    time_zone: Option<Clearable<String>>,
    /// Submit a job of this event when a job fails for good, or a scheduled run does not happen
    #[arg(long, value_name = "EVENT|none", value_parser = or_none(id))]
    notify: Option<Clearable<String>>,
    /// Owner of its jobs that the cluster submits, so that this owner's keys can see and cancel them
    #[arg(long, value_name = "OWNER|none", value_parser = or_none(id))]
    owner: Option<Clearable<String>>,
    /// Tenant of its jobs, unless a submission or its key names one
    #[arg(long, value_name = "NAME|none", value_parser = or_none(key))]
    tenant: Option<Clearable<String>>,
}

#[derive(Serialize)]
struct Report {
    #[serde(flatten)]
    event: EventDefinition,
    result: Outcome,
    changes: Vec<String>,
    warnings: Vec<String>,
}

pub(super) async fn run(
    client: &Client,
    args: &SetArgs,
    printer: Printer,
) -> Result<(), CommandError> {
    for (flag, values, others) in [
        ("--targets", &args.targets, "targets"),
        ("--schedule", &args.schedule, "expressions"),
    ] {
        if values.len() > 1 && values.iter().any(|it| it == "none") {
            let message = format!("{flag} none cannot be combined with other {others}");
            return Err(CommandError::Usage(message));
        }
    }
    // Stdin can be read only once.
    let params = args.params.as_deref().filter(|given| *given != "none");
    let params = params.map(read_params).transpose()?;
    let mut attempt = 1;
    let (old, mut event) = loop {
        let old = found(client.get_event(&args.id).await)?;
        let mut new = merge(old.as_ref(), args, params.as_ref())?;
        if old.as_ref() == Some(&new) {
            break (old, new);
        }
        // The revision protects a concurrent edit.
        new.revision = Some(new.revision.unwrap_or(0));
        match client.save_event(&args.id, &new).await {
            Err(error)
                if error.code() == Some(ErrorCode::RevisionConflict) && attempt < ATTEMPTS_MAX =>
            {
                attempt += 1;
            }
            stored => break (old, stored?),
        }
    };
    let mut warnings = std::mem::take(&mut event.warnings);
    // The event is saved, so a failed lookup must not fail the command.
    if !args.targets.is_empty()
        && let Ok(known) = KnownTargets::read(client).await
    {
        let unknown = known.warnings(&event.targets);
        warnings.extend(unknown.map(|it| format!("event {:?} {it}", args.id)));
    }
    for warning in &warnings {
        warn(printer.format, warning);
    }
    let mut report = Report {
        result: match &old {
            None => Outcome::Created,
            Some(old) if *old == event => Outcome::Unchanged,
            Some(_) => Outcome::Updated,
        },
        changes: changes(old.as_ref(), &event),
        event,
        warnings,
    };
    if report.event.schedule.is_some() {
        let status = client.get_event_with_status(&args.id).await?;
        report.event.schedule_status = status.schedule_status;
    }
    printer.show(&report, |_| {
        let heading = format!("event {} {}\n", args.id, json_name(&report.result));
        let lines = report.changes.iter();
        let text = lines.fold(heading, |text, line| text + "  " + &printable(line) + "\n");
        text + &schedule::next_runs(&report.event)
    })
}

fn merge(
    old: Option<&EventDefinition>,
    args: &SetArgs,
    params: Option<&Params>,
) -> Result<EventDefinition, CommandError> {
    let mut event = old.map_or_else(|| EventDefinition::new(&args.id), Clone::clone);
    if let Some(Clearable(quota)) = &args.quota {
        event.quota.clone_from(quota);
    }
    event.max = args.max.map_or(event.max, |it| it.0);
    event.queue_timeout_s = args.queue_timeout.map_or(event.queue_timeout_s, |it| it.0);
    event.priority = args.priority.unwrap_or(event.priority);
    match &args.targets[..] {
        [] => {}
        [only] if only == "none" => event.targets.clear(),
        targets => event.targets = targets.to_vec(),
    }
    if args.params.is_some() {
        event.params = params.cloned();
    }
    if let Some(title) = &args.title {
        event.title = Some(title.clone()).filter(|it| !it.is_empty() && it != "none");
    }
    // A `job` limit that takes over from a quota aborts the jobs that would have waited.
    let has_job_limit =
        (event.limits.iter()).any(|it| matches!(it, Limit::Job(job) if job.enabled));
    let needs_queue = has_job_limit
        && event.quota.is_none()
        && old.is_none_or(|old| old.quota.is_some())
        && event.category.is_none()
        && queue(&event).is_none();
    let gains_quota = event.quota.is_some() && old.is_some_and(|old| old.quota.is_none());
    let default_queue = match queue(&event) {
        Some(QUEUE_DEFAULT) if gains_quota => Some(Clearable(None)),
        _ => needs_queue.then_some(Clearable(Some(QUEUE_DEFAULT))),
    };
    if let Some(Clearable(amount)) = args.queue.or(default_queue) {
        let new = amount.map(|it| QueueLimit::new(it).into());
        replace(&mut event.limits, |it| matches!(it, Limit::Queue(_)), new);
    }
    if let Some(Clearable(duration_s)) = args.time_limit {
        let new = duration_s.map(|it| TimeLimit::new(it).into());
        replace(&mut event.limits, |it| matches!(it, Limit::Time(_)), new);
    }
    merge_retries(&mut event, args)?;
    merge_triggers(&mut event, args);
    Ok(event)
}

fn merge_triggers(event: &mut EventDefinition, args: &SetArgs) {
    match &args.schedule[..] {
        [] => {}
        [only] if only == "none" => event.schedule = Some(None),
        given => {
            // In the stored form, so that repeating the flag changes nothing.
            let expressions = given.iter().map(|text| cron_expression(text));
            event.schedule = Some(Some(expressions.collect()));
        }
    }
    for (field, flag) in [
        (&mut event.time_zone, &args.time_zone),
        (&mut event.notify, &args.notify),
        (&mut event.owner, &args.owner),
        (&mut event.tenant, &args.tenant),
    ] {
        if let Some(Clearable(value)) = flag {
            *field = Some(value.clone());
        }
    }
}

fn merge_retries(event: &mut EventDefinition, args: &SetArgs) -> Result<(), CommandError> {
    let has_timing = args.retry_delay.is_some() || args.retry_backoff.is_some();
    if args.retries.is_none() && !has_timing {
        return Ok(());
    }
    let stored = retry(event);
    let amount = args.retries.map_or(stored.map(|it| it.amount), |it| it.0);
    if amount.is_none() && has_timing {
        return Err(CommandError::Missing {
            name: "--retries",
            needed: "--retry-delay and --retry-backoff have no effect on an event without retries",
        });
    }
    let delay_s = args.retry_delay.or(stored.map(|it| it.duration));
    let new = amount.map(|amount| RetryLimit {
        backoff: args.retry_backoff.or(stored.and_then(|it| it.backoff)),
        ..RetryLimit::new(amount, delay_s.unwrap_or(RETRY_DELAY_S_DEFAULT))
    });
    let is_retry = |limit: &Limit| matches!(limit, Limit::Retry(_));
    replace(&mut event.limits, is_retry, new.map(Limit::Retry));
    Ok(())
}

/// Replaces all limits of a type. It keeps their position, so that repeating a flag changes nothing.
fn replace(limits: &mut Vec<Limit>, has_type: impl Fn(&Limit) -> bool, new: Option<Limit>) {
    let position = limits.iter().position(&has_type).unwrap_or(limits.len());
    limits.retain(|limit| !has_type(limit));
    if let Some(new) = new {
        limits.insert(position, new);
    }
}

fn retry(event: &EventDefinition) -> Option<&RetryLimit> {
    event.limits.iter().find_map(|limit| match limit {
        Limit::Retry(limit) if limit.enabled => Some(limit),
        _ => None,
    })
}

fn queue(event: &EventDefinition) -> Option<u64> {
    event.limits.iter().find_map(|limit| match limit {
        Limit::Queue(limit) if limit.enabled => Some(limit.amount),
        _ => None,
    })
}

fn time_limit_s(event: &EventDefinition) -> Option<u64> {
    event.limits.iter().find_map(|limit| match limit {
        Limit::Time(limit) if limit.enabled => Some(limit.duration),
        _ => None,
    })
}

/// One line for each difference, or for each value of a new event.
fn changes(old: Option<&EventDefinition>, new: &EventDefinition) -> Vec<String> {
    let text = |value: &Option<String>| value.as_deref().unwrap_or("none").to_owned();
    let before = old.map(values);
    let lines = values(new).into_iter().enumerate();
    let lines = lines.filter_map(|(position, (name, after))| match &before {
        None => Some(format!("{name}: {}", after?)),
        Some(before) if before[position].1 == after => None,
        Some(before) => {
            let (before, after) = (text(&before[position].1), text(&after));
            Some(format!("{name}: {before} -> {after}"))
        }
    });
    lines.collect()
}

fn values(event: &EventDefinition) -> [(&'static str, Option<String>); 17] {
    let in_seconds = |seconds: u64| format!("{seconds} s");
    let priority = Some(event.priority.get()).filter(|it| *it != 0);
    let targets = Some(event.targets.join(",")).filter(|it| !it.is_empty());
    let params = event.params.as_ref().map(|it| it.as_json().to_owned());
    let retry = retry(event);
    [
        ("title", event.title.clone()),
        ("quota", event.quota.clone()),
        ("max", event.max.map(|it| it.to_string())),
        ("retries", retry.map(|it| it.amount.to_string())),
        ("retry delay", retry.map(|it| in_seconds(it.duration))),
        (
            "retry backoff",
            retry.and_then(|it| Some(it.backoff?.to_string())),
        ),
        ("time limit", time_limit_s(event).map(in_seconds)),
        ("queue", queue(event).map(|it| it.to_string())),
        ("queue timeout", event.queue_timeout_s.map(in_seconds)),
        ("targets", targets),
        ("priority", priority.map(|it| it.to_string())),
        ("params", params),
        ("schedule", schedule::expressions(event)),
        ("time zone", event.time_zone.clone().flatten()),
        ("notify", event.notify.clone().flatten()),
        ("owner", event.owner.clone().flatten()),
        ("tenant", event.tenant.clone().flatten()),
    ]
}
