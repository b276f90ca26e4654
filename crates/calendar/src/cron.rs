//! Parses one cron expression, and says how to write one that is refused (S198).

use croner::parser::{CronParser, FixedTimeRule, Seconds, Year};
use croner::{Cron, CronError};

use crate::local_time::LocalTime;
use crate::offsets::Offsets;

const FORM: &str = "five fields (minute, hour, day of the month, month and day of the week) as in \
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

fn invalid(cause: &str, allowed: impl Into<String>) -> InvalidExpression {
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
        if (fields.iter().zip([60, 24])).any(|(field, length)| has_step_above(field, length)) {
            let cause = "whose step is longer than the hour or day in which it starts again";
            let allowed = "a shorter step, or several expressions; for every 90 minutes, write \"0 */3 * * *\" \
                           and \"30 1/3 * * *\"";
            return Err(invalid(cause, allowed));
        }
        let utc = Offsets::new(0);
        let first = LocalTime::new(&utc, 0).map(|epoch| cron.find_next_occurrence(&epoch, true));
        if !matches!(first, Some(Ok(_))) {
            let allowed =
                "a day that exists in its month, or L for the last day as in \"0 2 L 2 *\"";
            return Err(invalid("which matches no date", allowed));
        }
        Ok(Expression(cron))
    }
}

fn parse_fields(fields: &[&str]) -> Result<Cron, CronError> {
    let parser = CronParser::builder()
        .seconds(Seconds::Disallowed)
        .year(Year::Disallowed)
        // Allows `5/15`.
        .sloppy_ranges(true)
        // When clocks change, only an expression with a wildcard in its minute or hour follows real time.
        .fixed_time_rule(FixedTimeRule::NoWildcard);
    parser.build().parse(&fields.join(" "))
}

/// Cron would run `*/90` every hour.
fn has_step_above(field: &str, length: u32) -> bool {
    let mut steps = field
        .split(',')
        .filter_map(|item| item.split_once('/')?.1.parse::<u32>().ok());
    steps.any(|step| step > length)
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

/// Tells a crontab line from an expression with seconds or a year.
fn too_many_fields(fields: &[&str], needed: usize) -> InvalidExpression {
    let works = |part: &&[&str]| parse_fields(part).is_ok();
    let suggest =
        |cause, part: &[&str], hint: &str| invalid(cause, format!("\"{}\"{hint}", part.join(" ")));
    let (first, rest) = fields.split_at(needed);
    let is_year = |field: &&str| {
        let is_allowed = |c: char| c.is_ascii_digit() || "*,-/".contains(c);
        field.chars().all(is_allowed)
    };
    let without_seconds = fields.get(1..6).filter(works);
    match (without_seconds, Some(first).filter(works)) {
        // In `0 2 * * ? *`, the question mark is the day of the week.
        (Some(part), _) if fields[4] != "?" && rest.len() <= 2 && rest[1..].iter().all(is_year) => {
            suggest("which has a field for seconds", part, ", without seconds")
        }
        (_, Some(part)) if needed == 5 && rest.len() == 1 && is_year(&rest[0]) => {
            suggest("which has a field for years", part, ", without years")
        }
        (_, Some(part)) => {
            let hint = " alone; give the command to a worker, as in `fermata worker --event ID -- COMMAND`";
            suggest("which is a whole crontab line", part, hint)
        }
        _ if needed == 1 => invalid("which is not a known name", FORM),
        _ => invalid("which has too many fields", FORM),
    }
}
