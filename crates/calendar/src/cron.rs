//! Parses one cron expression, and says how to write one that is refused (S198).

use croner::parser::{CronParser, FixedTimeRule, Seconds, Year};
use croner::{Cron, CronError};

use crate::hints::{check_weekday_numbers, too_many_fields};
use crate::local_time::LocalTime;
use crate::offsets::Offsets;

pub(crate) const FORM: &str = "five fields (minute, hour, day of the month, month and day of the week) as in \
                    \"0 2 * * mon-fri\", or @hourly, @daily, @weekly, @monthly or @yearly";

/// Why an expression was refused.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{cause}; expected {allowed}")]
pub struct InvalidExpression {
    /// What is wrong, as a clause that follows the expression.
    pub cause: String,
    /// A form that works.
    pub allowed: String,
}

pub(crate) fn invalid(cause: &str, allowed: impl Into<String>) -> InvalidExpression {
    InvalidExpression {
        cause: cause.to_owned(),
        allowed: allowed.into(),
    }
}

/// A valid cron expression.
#[derive(Clone, Debug)]
pub struct Expression(pub(crate) Cron);

impl Expression {
    /// Parses an expression as Debian's cron does.
    ///
    /// # Errors
    /// It is malformed, matches no date, or would mean different things to different schedulers.
    pub fn parse(text: &str) -> Result<Expression, InvalidExpression> {
        let fields = Vec::from_iter(text.split_whitespace());
        let needed = match fields.first() {
            Some(first) if first.starts_with('@') => 1,
            _ => 5,
        };
        if fields.first().is_some_and(|first| first.contains("TZ=")) {
            let allowed = "the five fields alone, and the zone in `time_zone` or --time-zone";
            return Err(invalid("which begins with a time zone", allowed));
        }
        if fields
            .iter()
            .any(|it| it.starts_with(',') || it.ends_with(','))
        {
            let allowed = "lists without spaces, as in \"0,30 2 * * *\"";
            return Err(invalid("which has a list with a missing item", allowed));
        }
        if fields.len() > needed {
            return Err(too_many_fields(&fields, needed));
        }
        if fields.len() < needed {
            return Err(invalid("which has too few fields", FORM));
        }
        let cron = parse_fields(&fields).map_err(|error| malformed(&error, &fields))?;
        if let [minute, hour, day, month, weekday] = fields[..]
            && is_restricted(day)
            && is_restricted(weekday)
        {
            let cause = "which restricts both the day of the month and the day of the week \
                         (schedulers disagree on whether both must match)";
            let allowed = format!(
                "two expressions for either day, \"{minute} {hour} {day} {month} *\" and \
                 \"{minute} {hour} * {month} {weekday}\"; for the first Monday of a month, write \
                 \"{minute} {hour} * {month} mon#1\""
            );
            return Err(invalid(cause, allowed));
        }
        check_steps(&fields)?;
        check_weekday_numbers(&fields)?;
        let utc = Offsets::new(0);
        let first = LocalTime::new(&utc, 0).map(|epoch| cron.find_next_occurrence(&epoch, true));
        if !matches!(first, Some(Ok(_))) {
            let allowed =
                "a day that exists in its month, or L for the last day as in \"0 2 L 2 *\"";
            return Err(invalid("which matches no date", allowed));
        }
        Ok(Expression(cron))
    }

    /// Parses an expression that some release has accepted, whether or not [`Expression::parse`] would.
    ///
    /// # Errors
    /// It is malformed.
    pub fn parse_stored(text: &str) -> Result<Expression, InvalidExpression> {
        let fields = Vec::from_iter(text.split_whitespace());
        let cron = parse_fields(&fields)
            .map_err(|error| invalid(&format!("which is not valid ({error})"), FORM));
        cron.map(Expression)
    }
}

fn parse_fields(fields: &[&str]) -> Result<Cron, CronError> {
    let parse = |rule| {
        let parser = CronParser::builder()
            .seconds(Seconds::Disallowed)
            .year(Year::Disallowed)
            // Allows `5/15`.
            .sloppy_ranges(true)
            .fixed_time_rule(rule);
        parser.build().parse(&fields.join(" "))
    };
    // croner has no rule that says which expressions follow real time as S198 does, so this picks one that
    // gives the right answer for this expression.
    let fixed = parse(FixedTimeRule::All)?;
    if fields.iter().take(2).any(|field| field.starts_with('*')) {
        parse(FixedTimeRule::NoWildcard)
    } else if (0..24).all(|hour| fixed.pattern.hour_match(hour).is_ok_and(|matches| matches)) {
        parse(FixedTimeRule::SingleValue)
    } else {
        Ok(fixed)
    }
}

/// A step starts again in each hour, day, month, year or week, so cron would run `*/90` every hour.
fn check_steps(fields: &[&str]) -> Result<(), InvalidExpression> {
    let cycles = [
        (
            60,
            "hour",
            "for every 90 minutes, write \"0 */3 * * *\" and \"30 1/3 * * *\"",
        ),
        (
            24,
            "day",
            "for every other day of a month, write \"0 0 */2 * *\"",
        ),
        (30, "month", "for every other month, write \"0 0 1 */2 *\""),
        (12, "year", "for once a year, write \"0 0 1 1 *\""),
        (
            7,
            "week",
            "for the first and third Monday of a month, write \"0 0 * * mon#1,mon#3\"",
        ),
    ];
    for (field, (length, cycle, example)) in fields.iter().zip(cycles) {
        let mut steps = field
            .split(',')
            .filter_map(|item| item.split_once('/')?.1.parse::<u32>().ok());
        if steps.any(|step| step > length) {
            let cause = format!("whose step is longer than the {cycle} in which it starts again");
            return Err(invalid(
                &cause,
                format!("a shorter step, or several expressions; {example}"),
            ));
        }
    }
    Ok(())
}

fn is_restricted(field: &str) -> bool {
    !matches!(field, "*" | "?")
}

/// Names the field that is wrong, since croner's messages do not.
fn malformed(error: &CronError, fields: &[&str]) -> InvalidExpression {
    let ranges = [
        ("minute", "0 to 59"),
        ("hour", "0 to 23"),
        ("day of the month", "1 to 31"),
        ("month", "1 to 12 or jan to dec"),
        ("day of the week", "0 to 7 or sun to sat"),
    ];
    let is_wrong_alone = |position: &usize| {
        let mut alone = ["*"; 5];
        alone[*position] = fields[*position];
        parse_fields(&alone).is_err()
    };
    match (0..fields.len()).find(is_wrong_alone) {
        _ if fields.len() == 1 => invalid("which is not a known name", FORM),
        Some(position) => {
            let (name, range) = ranges[position];
            let allowed =
                format!("{range} there, or *, a list, an ascending range or a step as in 1-5/2");
            invalid(&format!("whose {name} is not valid"), allowed)
        }
        None => invalid(&format!("which is not valid ({error})"), FORM),
    }
}
