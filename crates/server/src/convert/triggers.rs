//! Converts schedules and notifications (S198–S203).

use std::collections::BTreeMap;

use fermata_api::events::EventDefinition;
use fermata_api::servers::JobOffer;
use fermata_api::triggers::{Case, Notification, ScheduleStatus};
use fermata_calendar::{Schedule, canonical_name};
use fermata_pool::ClusterState;
use fermata_pool::attribute::Attribute;
use fermata_pool::query::JobView;
use fermata_pool::time::Instant;
use fermata_pool::triggers::{self, Cause, EventTriggers, NotificationState};
use fermata_replica::Replica;
use serde_json::value::{RawValue, to_raw_value};

use super::normalize::cron_expression;
use super::steps;
use super::to_api::time;
use super::visibility::Visibility;

/// How many due times a status lists.
const NEXT_RUNS: usize = 3;
/// How many events the message of a notification names.
const EVENTS_IN_MESSAGE_MAX: usize = 10;

/// An attribute for each of these fields that the request has. With `removes`, that includes the null ones.
pub(super) fn attributes(body: &EventDefinition) -> Vec<Attribute> {
    let text = |field: &Option<Option<String>>| Some(field.as_ref()?.as_deref().map(Box::from));
    let expressions = body.expressions().iter();
    let schedule = Vec::from_iter(expressions.map(|text| cron_expression(text).into()));
    let zone = body.time_zone.as_ref();
    let zone = zone.map(|name| name.as_deref().map(|name| canonical_name(name).into()));
    let attributes = [
        body.schedule
            .is_some()
            .then_some(Attribute::Schedule(schedule)),
        zone.map(Attribute::TimeZone),
        text(&body.notify).map(Attribute::Notify),
        text(&body.owner).map(Attribute::Owner),
        text(&body.tenant).map(Attribute::EventTenant),
    ];
    attributes.into_iter().flatten().collect()
}

/// Each of these fields appears only while it is in use.
pub(super) fn show(triggers: EventTriggers<'_>, shown: &mut EventDefinition) {
    let text = |value: Option<&str>| value.map(|it| Some(it.to_owned()));
    let schedule = Vec::from_iter(triggers.schedule.iter().map(ToString::to_string));
    shown.schedule = (!schedule.is_empty()).then_some(Some(schedule));
    shown.time_zone = text(triggers.time_zone);
    shown.notify = text(triggers.notify);
    shown.owner = text(triggers.owner);
    shown.tenant = text(triggers.tenant);
}

/// Adds the status, except the next runs.
pub(super) fn add_status(
    cluster_state: &ClusterState,
    id: &str,
    visibility: &Visibility,
    shown: &mut EventDefinition,
) {
    let target = cluster_state
        .event_triggers(id)
        .notify
        .filter(|_| visibility.is_all());
    shown.unreported =
        target.and_then(|it| Some(cluster_state.notification_state(it)?.unreported()));
    shown.schedule_status = cluster_state.schedule_state(id).map(|state| {
        let mut status = ScheduleStatus::default();
        let counts = state.counts;
        (status.submitted, status.missed) = (counts.submitted, counts.missed);
        (status.skipped, status.rejected) = (counts.skipped, counts.rejected);
        let visible = |stored: &triggers::Case| {
            let job = stored.job.as_deref();
            case(
                cluster_state,
                stored,
                job.filter(|job| visibility.sees_job_id(cluster_state, job)),
            )
        };
        status.not_run = state.not_run.iter().rev().map(visible).collect();
        status
    });
}

/// Completes a status. Opening a zone can read a file, so this must not run under the state's lock.
pub(crate) fn add_next_runs(replica: &Replica, shown: &mut EventDefinition) {
    let Some(id) = shown
        .id
        .as_ref()
        .filter(|_| shown.enabled && shown.schedule_status.is_some())
    else {
        return;
    };
    let watermark = replica.read(|state| Some(state.schedule_state(id)?.watermark));
    let after = replica.now().max(watermark.unwrap_or_default());
    let expressions = Vec::from_iter(shown.expressions().iter().map(|it| Box::from(&**it)));
    let time_zone = shown.time_zone.as_ref().and_then(Option::as_deref);
    if let Ok(schedule) = super::schedules::open(replica, &expressions, time_zone)
        && let Some(status) = &mut shown.schedule_status
    {
        let times = schedule.after(after.us()).take(NEXT_RUNS);
        for case in &mut status.not_run {
            tell_local_time(case, &schedule);
        }
        status.next_runs = times
            .map(|us| local_time(us, schedule.offset_s(us)))
            .collect();
    }
}

/// Gives the due time in a case's message the schedule's offset, since its date in UTC may be another.
fn tell_local_time(case: &mut Case, schedule: &Schedule) {
    if let Some(due) = case.scheduled_at {
        let local = local_time(due.unix_us(), schedule.offset_s(due.unix_us()));
        case.message =
            case.message
                .replacen(&format!("due at {due}"), &format!("due at {local}"), 1);
    }
}

/// The zone of the schedule that has submitted a job, or the outermost run or parent above it.
pub(super) fn zone_of_job(state: &ClusterState, view: &JobView<'_>) -> Option<String> {
    let outermost = state.enclosing_jobs(view.number).last();
    let outermost = outermost.and_then(|job| state.job_by_number(job));
    let event = outermost.as_ref().unwrap_or(view).spec.event.as_deref()?;
    state.event_triggers(event).time_zone.map(str::to_owned)
}

/// Completes an offer. Like [`add_next_runs`], it must not run under the state's lock.
pub(crate) fn add_local_due_time(replica: &Replica, offer: &mut JobOffer) {
    if let (Some(due), Some(zone)) = (offer.scheduled_at, &offer.time_zone)
        && let Ok(schedule) = super::schedules::open(replica, &[], Some(zone))
    {
        offer.scheduled_at_local =
            Some(local_time(due.unix_us(), schedule.offset_s(due.unix_us())));
    }
}

/// Formats a whole second as in `2027-03-28T03:00:00+02:00`.
fn local_time(at_us: i64, offset_s: i64) -> String {
    let wall = time(Instant::from_us(at_us + offset_s * 1_000_000)).to_string();
    let (sign, minutes) = (if offset_s < 0 { '-' } else { '+' }, offset_s.abs() / 60);
    let wall = wall.trim_end_matches(".000Z");
    format!("{wall}{sign}{:02}:{:02}", minutes / 60, minutes % 60)
}

/// `job` is the case's, if the reader may see it.
fn case(state: &ClusterState, stored: &triggers::Case, job: Option<&str>) -> Case {
    let mut shown = Case::default();
    shown.event = stored.event.to_string();
    shown.kind = stored.cause.kind().to_owned();
    shown.at = time(stored.at);
    shown.scheduled_at = stored.scheduled_at.map(time);
    shown.job = job.map(str::to_owned);
    shown.error = stored.cause.error();
    if let (Cause::Failed { .. }, Some(error)) = (&stored.cause, &mut shown.error)
        && let Some(cause) = job.and_then(|id| steps::cause_of_time_limit(state, &state.job(id)?))
    {
        *error = format!("{error}: {cause}");
    }
    let (event, error) = (&shown.event, shown.error.as_deref().unwrap_or_default());
    let failed_step = move || steps::failure_of_step(state, &state.job(job?)?);
    let why = job.map(|id| format!("; see `fermata job why {id}`"));
    let job = job.map_or_else(|| "the previous job".to_owned(), |id| format!("job {id}"));
    let run = format!(
        "the run of {event} due at {}",
        shown.scheduled_at.unwrap_or(shown.at)
    );
    shown.message = match stored.cause {
        Cause::Missed => {
            format!("{run} was missed, because the cluster was down or its time jumped")
        }
        Cause::Restored => format!(
            "{run} was missed, because a backup was restored; the lost cluster may have run it"
        ),
        Cause::Skipped => format!(
            "{run} was skipped, because {job} was unfinished{}{}",
            failed_step().map_or_default(|failure| format!(", and its {failure}")),
            why.unwrap_or_default()
        ),
        Cause::Superseded => format!(
            "{run} was missed, because {job} had not started by the next due time{}",
            why.unwrap_or_default()
        ),
        Cause::Edited => format!("{run} was missed, because the schedule was changed at that time"),
        Cause::Rejected(_) => format!("{run} was rejected: {error}"),
        Cause::Failed { .. } => format!("{job} of {event} failed: {error}"),
    };
    shown
}

fn notification(
    replica: &Replica,
    cluster_state: &ClusterState,
    state: &NotificationState,
) -> Notification {
    let mut shown = Notification::default();
    shown.count = state.unreported();
    shown.events = state.events.keys().map(ToString::to_string).collect();
    let cases = state.cases.iter().rev();
    shown.cases = cases
        .map(|it| case(cluster_state, it, it.job.as_deref()))
        .collect();
    for case in &mut shown.cases {
        // Zones are cached, so a node reads each one's file under the lock at most once.
        let zone = cluster_state.event_triggers(&case.event).time_zone;
        if let Ok(schedule) = super::schedules::open(replica, &[], zone) {
            tell_local_time(case, &schedule);
        }
    }
    shown.message = message(&shown);
    shown
}

/// Leads with the newest failure, which the skips of a frequent schedule would otherwise hide.
fn message(notification: &Notification) -> String {
    let cases = &notification.cases;
    let failure = cases.iter().find(|case| case.kind == "failed");
    let first = failure.or(cases.first()).map_or("", |case| &case.message);
    match notification.count {
        0 | 1 => first.to_owned(),
        count => format!(
            "{first} ({count} cases in all, of {})",
            names(&notification.events)
        ),
    }
}

fn names(events: &[String]) -> String {
    match events.split_at_checked(EVENTS_IN_MESSAGE_MAX) {
        Some((first, [_, ..])) => format!("{} and other events", first.join(", ")),
        _ => events.join(", "),
    }
}

/// Removes the least useful part of a notification. Returns false if only its count is left.
fn shorten(notification: &mut Notification) -> bool {
    (notification.cases.len() > 1 && notification.cases.pop().is_some())
        || notification.events.pop().is_some()
        || notification.cases.pop().is_some()
        || !std::mem::take(&mut notification.message).is_empty()
}

/// An event's params, with as much of its notification as `params_bytes_max` allows. `None` if nothing fits,
/// so that the job still runs with the event's own.
pub(crate) fn notification_params(
    replica: &Replica,
    state: &ClusterState,
    event: &str,
) -> Option<Box<[u8]>> {
    let own = state.event(event)?.definition.params.as_deref();
    let bytes_max = state.settings().params_bytes_max as usize;
    with_notification(
        own,
        notification(replica, state, state.notification_state(event)?),
        bytes_max,
    )
}

fn with_notification(
    own: Option<&[u8]>,
    mut notification: Notification,
    bytes_max: usize,
) -> Option<Box<[u8]>> {
    // Raw values keep the digits of the event's numbers.
    let mut fields: BTreeMap<String, Box<RawValue>> = match own {
        None => BTreeMap::new(),
        Some(own) => serde_json::from_slice(own).ok().or_else(|| {
            Some(BTreeMap::from([(
                "params".to_owned(),
                serde_json::from_slice(own).ok()?,
            )]))
        })?,
    };
    loop {
        fields.insert("notification".to_owned(), to_raw_value(&notification).ok()?);
        let json = serde_json::to_vec(&fields).ok()?;
        if json.len() <= bytes_max {
            return Some(json.into());
        }
        if !shorten(&mut notification) {
            return None;
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    fn params(own: Option<&str>, bytes_max: usize) -> Option<String> {
        let mut notification = Notification::default();
        (notification.count, notification.message) = (12, "it failed".to_owned());
        notification.events = vec!["stock".to_owned()];
        notification.cases = vec![Case::default(); 10];
        let json = with_notification(own.map(str::as_bytes), notification, bytes_max)?;
        String::from_utf8(json.into()).ok()
    }

    #[test]
    fn own_params_of_any_type_are_kept_exactly() {
        let large = r#""id":123456789012345678901234567890"#;
        let object = params(Some(&format!(r#"{{{large},"notification":1}}"#)), 9_999).unwrap();
        assert!(object.starts_with(&format!(r#"{{{large},"notification":{{"count":12"#)));
        assert!(
            params(Some("[1]"), 9_999)
                .unwrap()
                .ends_with(r#","params":[1]}"#)
        );
    }

    #[test]
    fn notification_is_cut_to_every_size() {
        let cases = (0..1_000).map(|bytes_max| {
            let json = params(Some(r#"{"to":"ops"}"#), bytes_max)?;
            assert!(json.len() <= bytes_max);
            let json: Value = serde_json::from_str(&json).unwrap();
            assert_eq!(
                json!([json["to"], json["notification"]["count"]]),
                json!(["ops", 12])
            );
            json["notification"]["cases"].as_array().map(Vec::len)
        });
        let mut cases = Vec::from_iter(cases);
        cases.dedup();
        assert_eq!(
            cases,
            Vec::from_iter([None].into_iter().chain((0..=10).map(Some)))
        );
    }

    #[test]
    fn message_leads_with_the_newest_failure() {
        let mut notification = Notification::default();
        (notification.count, notification.events) = (3, vec!["a".to_owned(), "b".to_owned()]);
        for (kind, message) in [
            ("skipped", "third"),
            ("failed", "second"),
            ("failed", "first"),
        ] {
            let mut case = Case::default();
            (case.kind, case.message) = (kind.to_owned(), message.to_owned());
            notification.cases.push(case);
        }
        assert_eq!(message(&notification), "second (3 cases in all, of a, b)");
        notification.cases.truncate(1);
        assert_eq!(message(&notification), "third (3 cases in all, of a, b)");
    }

    #[test]
    fn local_times_have_their_offset() {
        let at_us = 1_800_000_000_000_000;
        assert_eq!(local_time(at_us, 0), "2027-01-15T08:00:00+00:00");
        assert_eq!(local_time(at_us, -12_600), "2027-01-15T04:30:00-03:30");
    }
}
