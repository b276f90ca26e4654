//! Opens the schedule of an event (S198).

use fermata_calendar::{CalendarError, Expression, InvalidExpression, Schedule};
use fermata_pool::limits::InvalidField;
use fermata_replica::Replica;

/// Validates the cron expressions of an edit.
///
/// # Errors
/// Names the first invalid one, and a form that works.
pub(crate) fn check_expressions(texts: &[Box<str>]) -> Result<(), InvalidField> {
    parse_with(Expression::parse, texts).map(drop)
}

fn parse_with(
    parser: fn(&str) -> Result<Expression, InvalidExpression>,
    texts: &[Box<str>],
) -> Result<Vec<Expression>, InvalidField> {
    let parse = |(position, text): (usize, &str)| {
        parser(text).map_err(|error| {
            let given = format!("{text:?}, {}", error.cause);
            InvalidField::new(format!("schedule[{position}]"), given, error.allowed)
        })
    };
    texts
        .iter()
        .map(|it| &**it)
        .enumerate()
        .map(parse)
        .collect()
}

/// Fails if an expression is invalid, or this node cannot open the zone.
pub(crate) fn open(
    replica: &Replica,
    expressions: &[Box<str>],
    time_zone: Option<&str>,
) -> Result<Schedule, InvalidField> {
    let name = time_zone.unwrap_or("UTC");
    let zone = replica.zone(name).map_err(|error| {
        if matches!(error, CalendarError::Read { .. }) {
            tracing::warn!(%error, "cannot open a time zone");
        }
        let allowed = "an IANA time zone such as Europe/Berlin or UTC";
        InvalidField::new("time_zone", format_args!("{name:?}"), allowed)
    })?;
    Ok(Schedule::new(
        parse_with(Expression::parse_stored, expressions)?,
        zone,
    ))
}
