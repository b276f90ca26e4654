//! Converts the triggers of an xyOps event into a schedule.
//!
//! Losing a trigger only means fewer runs, so the others are kept. Losing a modifier would cause runs that
//! xyOps holds back, so then no schedule is kept.

use fermata_api::bounds::SCHEDULES_MAX;
use fermata_api::events::EventDefinition;
use fermata_api::excerpt::excerpt;
use fermata_server::member::Zone;
use fermata_server::normalize;

use super::convert::{is_enabled, is_set, is_used, text};
use super::input::Object;

/// The types that submit jobs, or that change neither when nor whether a scheduled one runs. Any other
/// counts as a modifier, so that one from a newer xyOps is not lost.
const HARMLESS: [&str; 10] = [
    "activity", "schedule", "interval", "single", "manual", "magic", "keyboard", "startup",
    "catchup", "quiet",
];

fn is_recurring(trigger: &Object) -> bool {
    is_enabled(trigger) && matches!(text(trigger, "type"), "schedule" | "interval")
}

pub(super) fn has_schedule(triggers: &[Object]) -> bool {
    triggers.iter().any(is_recurring)
}

/// xyOps refuses a run by a user or an API key unless the event has an enabled manual trigger. fermata can
/// refuse one only by disabling the event, which would also stop its schedule and its workflows.
pub(super) fn stays_enabled(
    triggers: &[Object],
    is_step: bool,
    warnings: &mut Vec<String>,
) -> bool {
    let is_manual = |trigger: &Object| text(trigger, "type") == "manual";
    if triggers.iter().any(|it| is_manual(it) && is_enabled(it)) {
        return true;
    }
    let is_switched_off =
        triggers.iter().any(is_manual) && !triggers.iter().any(is_enabled) && !is_step;
    let warning = if is_switched_off {
        "its manual trigger is switched off and nothing else in the input starts it, so it is imported as disabled"
    } else {
        "it has no enabled manual trigger, so xyOps refuses runs by users and API keys; now every key \
         that may submit it can run it"
    };
    warnings.push(warning.to_owned());
    !is_switched_off
}

/// A workflow's trigger starts only the steps that it is wired to.
pub(super) fn disable_unwired(
    triggers: &mut [Object],
    wired: &[String],
    warnings: &mut Vec<String>,
) {
    for (index, trigger) in triggers.iter_mut().enumerate() {
        if is_recurring(trigger) && !wired.iter().any(|id| id == text(trigger, "id")) {
            trigger.remove("enabled");
            let kind = text(trigger, "type");
            warnings.push(format!(
                "dropped triggers[{index}] ({kind}): it has no wire, so it starts nothing"
            ));
        }
    }
}

/// Names the enabled triggers, except the manual one, which every event has in effect.
pub(super) fn others(triggers: &[Object]) -> impl Iterator<Item = String> {
    let kinds = triggers.iter().enumerate().filter(|(_, it)| is_enabled(it));
    let kinds = kinds.map(|(index, it)| (index, text(it, "type")));
    let lost = kinds.filter(|(_, kind)| *kind != "manual");
    lost.map(|(index, kind)| format!("triggers[{index}] ({})", excerpt(kind)))
}

/// Returns the event's `schedule` and `time_zone`, if any.
pub(super) fn convert(
    triggers: &[Object],
    needs_script: bool,
    warnings: &mut Vec<String>,
) -> Object {
    if let Some(cause) = obstacle(triggers, needs_script) {
        warnings.push(format!("dropped the whole schedule, because {cause}"));
        return Object::new();
    }
    let (mut expressions, mut zone) = (Vec::new(), None);
    for (index, trigger) in triggers.iter().enumerate() {
        let kind = text(trigger, "type");
        if !is_enabled(trigger) || kind == "manual" {
            continue;
        }
        let converted = expression(trigger).and_then(|(expression, own)| {
            if zone.is_some_and(|first| first != own) {
                return Err("its time zone differs from an earlier trigger's");
            }
            if expressions.len() == SCHEDULES_MAX {
                return Err("an event has at most eight expressions");
            }
            Ok((expression, own))
        });
        match converted {
            Ok((expression, own)) => {
                expressions.push(expression);
                zone = Some(own);
                if trigger.get("tags").is_some_and(is_used) {
                    warnings.push(format!("dropped triggers[{index}].tags"));
                }
                if kind == "schedule" && text(trigger, "timezone").is_empty() {
                    warnings.push(format!(
                        "triggers[{index}] has no time zone, so it now follows UTC; set `time_zone` if \
                         the xyOps server had another"
                    ));
                }
            }
            Err(cause) => warnings.push(format!(
                "dropped triggers[{index}] ({}): {cause}",
                excerpt(kind)
            )),
        }
    }
    let schedule = zone.map(|_| ("schedule".to_owned(), expressions.into()));
    let zone = zone.filter(|name| *name != "UTC");
    let zone = zone.map(|name| ("time_zone".to_owned(), name.into()));
    schedule.into_iter().chain(zone).collect()
}

/// Why none of the recurring triggers can be kept.
fn obstacle(triggers: &[Object], needs_script: bool) -> Option<String> {
    if !triggers.iter().any(is_recurring) {
        return None;
    }
    if needs_script {
        return Some("a script must submit the workflow's steps".to_owned());
    }
    let mut kinds = triggers
        .iter()
        .filter(|it| is_enabled(it))
        .map(|it| text(it, "type"));
    let modifier = kinds.find(|kind| !HARMLESS.contains(kind))?;
    Some(format!(
        "its {} trigger would be lost, and jobs would run at other times",
        excerpt(modifier)
    ))
}

/// The cron expression of a trigger and its zone, or why it has none.
fn expression(trigger: &Object) -> Result<(String, &str), &'static str> {
    if ["params", "data"]
        .iter()
        .any(|field| trigger.get(*field).is_some_and(is_used))
    {
        return Err("a schedule cannot have input data or params of its own");
    }
    let (expression, zone) = match (text(trigger, "type"), text(trigger, "timezone")) {
        ("schedule", "") => (of_schedule(trigger)?, "UTC"),
        ("schedule", zone) => (of_schedule(trigger)?, zone),
        ("interval", _) => (of_interval(trigger).ok_or(IRREGULAR)?, "UTC"),
        ("catchup", _) => return Err("after an outage, only the latest run is made up"),
        _ => return Err("fermata has no such trigger"),
    };
    if zone != "UTC" && Zone::named(zone).is_err() {
        return Err("its time zone is unknown");
    }
    let mut probe = EventDefinition::new("probe");
    probe.schedule = Some(Some(vec![expression.clone()]));
    normalize::event_definition(probe).map_err(|_| "cron cannot express its days or times")?;
    Ok((expression, zone))
}

fn of_schedule(trigger: &Object) -> Result<String, &'static str> {
    let field = |name: &str| -> Result<String, &'static str> {
        let values = match trigger.get(name).filter(|it| is_set(it)) {
            None => &[][..],
            Some(values) => values.as_array().ok_or(MALFORMED)?,
        };
        let values = values.iter().map(|value| match value.as_i64() {
            Some(-1) if name == "days" => Ok("L".to_owned()),
            Some(number) => Ok(number.to_string()),
            None => Err(MALFORMED),
        });
        let list = values.collect::<Result<Vec<_>, _>>()?.join(",");
        Ok(if list.is_empty() {
            "*".to_owned()
        } else {
            list
        })
    };
    if field("years")? != "*" {
        return Err("cron has no years");
    }
    let fields = ["minutes", "hours", "days", "months", "weekdays"].map(field);
    Ok(fields.into_iter().collect::<Result<Vec<_>, _>>()?.join(" "))
}

const MALFORMED: &str = "its times are not lists of whole numbers";
const IRREGULAR: &str = "cron can express only whole minutes that divide an hour, or whole hours that \
                         divide a day, from a start that is on a minute and has passed";

fn of_interval(trigger: &Object) -> Option<String> {
    let minutes = |name: &str| {
        let seconds = trigger.get(name)?.as_u64()?;
        seconds.is_multiple_of(60).then_some(seconds / 60)
    };
    let (start, step) = (minutes("start")?, minutes("duration").filter(|it| *it > 0)?);
    let now = std::time::UNIX_EPOCH.elapsed().ok()?.as_secs() / 60;
    let (minute, hour) = (start % 60, start / 60 % 24);
    match step {
        _ if start > now => None,
        ..60 if 60_u64.is_multiple_of(step) => Some(format!("{}/{step} * * * *", minute % step)),
        60 => Some(format!("{minute} * * * *")),
        1_440 => Some(format!("{minute} {hour} * * *")),
        _ if step.is_multiple_of(60) && 1_440_u64.is_multiple_of(step) => Some(format!(
            "{minute} {}/{} * * *",
            hour % (step / 60),
            step / 60
        )),
        _ => None,
    }
}
