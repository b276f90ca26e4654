//! Suggests the five fields that mean the same as a crontab line, or as an expression of another scheduler.

use crate::cron::{Expression, FORM, InvalidExpression, invalid};

/// In the order in which Quartz and AWS number them, from 1.
const WEEKDAYS: [&str; 7] = ["sun", "mon", "tue", "wed", "thu", "fri", "sat"];

/// Tells a crontab line from an expression with seconds or a year.
pub(crate) fn too_many_fields(fields: &[&str], needed: usize) -> InvalidExpression {
    // AWS writes `cron(…)`.
    let fields = Vec::from_iter(
        fields
            .iter()
            .map(|it| it.trim_start_matches("cron(").trim_end_matches(')')),
    );
    let is_year = |field: &&str| {
        field
            .chars()
            .all(|c| c.is_ascii_digit() || "*,-/".contains(c))
    };
    let has_years = |from: usize| fields.len() == from + 1 && is_year(&fields[from]);
    // Quartz and AWS need a question mark in one of the two days, and only Quartz has seconds.
    let question_mark = fields.iter().position(|field| *field == "?");
    let has_seconds = (fields.len() == 6 || has_years(6)) && !matches!(question_mark, Some(2 | 4));
    let with_seconds = has_seconds.then(|| suggest(&fields[1..6], "seconds"));
    let with_years = (needed == 5 && has_years(5)).then(|| suggest(&fields[..5], "years"));
    if let Some(refusal) = with_seconds.flatten().or(with_years.flatten()) {
        return refusal;
    }
    let first = fields[..needed].join(" ");
    if Expression::parse(&first).is_ok() {
        let hint =
            "alone; give the command to a worker, as in `fermata worker --event ID -- COMMAND`";
        invalid(
            "which is a whole crontab line",
            format!("\"{first}\" {hint}"),
        )
    } else if needed == 1 {
        invalid("which is not a known name", FORM)
    } else {
        invalid("which has too many fields", FORM)
    }
}

/// A question mark suggests Quartz or AWS, but other schedulers allow it too, and number the days as cron does.
pub(crate) fn check_weekday_numbers(fields: &[&str]) -> Result<(), InvalidExpression> {
    with_named_weekday(fields).map_or(Ok(()), |text| {
        let cause = "whose weekday has a number beside a question mark (schedulers disagree on whether 1 is Sunday)";
        Err(invalid(cause, format!("the day's name; in Quartz and AWS this means \"{text}\"")))
    })
}

/// `None` unless Quartz and AWS would read the five fields' weekday differently.
fn with_named_weekday(fields: &[&str]) -> Option<String> {
    let [minute, hour, "?", month, weekday] = fields else {
        return None;
    };
    let named = of_quartz(weekday).filter(|it| it != weekday)?;
    Some(format!("{minute} {hour} ? {month} {named}"))
}

/// `None` unless the five fields that remain without the `extra` one are valid.
fn suggest(fields: &[&str], extra: &str) -> Option<InvalidExpression> {
    let (text, note) = match with_named_weekday(fields) {
        Some(text) => (text, ", if day 1 is Sunday as in Quartz and AWS"),
        None => (fields.join(" "), ""),
    };
    Expression::parse(&text).ok()?;
    let cause = format!("which has a field for {extra}");
    Some(invalid(
        &cause,
        format!("\"{text}\", without {extra}{note}"),
    ))
}

/// Translates a day of the week. `None` if it has a number that Quartz lacks.
fn of_quartz(field: &str) -> Option<String> {
    let day = |text: &str| match text.parse::<usize>() {
        Ok(number) => WEEKDAYS
            .get(number.checked_sub(1)?)
            .map(|it| (*it).to_owned()),
        Err(_) => Some(text.to_owned()),
    };
    let items = field.split(',').map(|item| {
        let (days, suffix) = item.split_at(item.find(['/', '#', 'L']).unwrap_or(item.len()));
        let days: Vec<String> = days.split('-').map(day).collect::<Option<_>>()?;
        Some(match &days[..] {
            [only] if only.is_empty() && suffix == "L" => "sat".to_owned(),
            // Cron would step on to 7, which is Sunday again.
            [first] if first != "*" && suffix.starts_with('/') => format!("{first}-sat{suffix}"),
            _ => days.join("-") + suffix,
        })
    });
    Some(items.collect::<Option<Vec<_>>>()?.join(","))
}
