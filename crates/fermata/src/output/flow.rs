//! Formats the status of a pool, its rates and its time to drain (S105).

use fermata_api::condition::{Condition, Reason, Severity};
use fermata_api::flow::{Drain, Flow};
use fermata_api::time::Timestamp;

use super::printer::Tone;
use super::table::{Cell, Line, cell};
use crate::text::json_name;

pub(crate) fn status(condition: Option<&Condition>) -> Cell {
    match condition {
        Some(it) => {
            let labels = Vec::from_iter(it.reasons.iter().filter_map(|it| it.label.as_deref()));
            match labels[..] {
                [] => Cell::new(tone(it.severity), json_name(&it.state)),
                _ => Cell::new(tone_of_reason(it.severity), labels.join(", ")),
            }
        }
        None => Cell::default(),
    }
}

fn tone(severity: Severity) -> Tone {
    match severity {
        Severity::Ok => Tone::Good,
        _ => tone_of_reason(severity),
    }
}

/// A reason is never good news.
fn tone_of_reason(severity: Severity) -> Tone {
    match severity {
        Severity::Critical => Tone::Bad,
        Severity::Warning => Tone::Busy,
        _ => Tone::Plain,
    }
}

/// One line for each reason, the most severe first.
pub(crate) fn status_lines(condition: Option<&Condition>, now: Timestamp) -> Vec<Line> {
    let reasons = condition.iter().flat_map(|it| &it.reasons).enumerate();
    let mut lines = Vec::from_iter(reasons.map(|(position, it)| {
        if position > 0 {
            return ("also", Some(cell(reason(it, now))));
        }
        let label = it.label.clone().unwrap_or_else(|| json_name(&it.state));
        let text = format!("{label}: {}", reason(it, now));
        ("status", Some(Cell::new(tone_of_reason(it.severity), text)))
    }));
    if lines.is_empty() {
        lines.push(("status", Some(status(condition))));
    }
    lines
}

pub(crate) fn reason(reason: &Reason, now: Timestamp) -> String {
    let verb = match reason.code.as_str() {
        // Its message has the end already.
        "pause" => return reason.message.clone(),
        "running_out" => "runs out",
        "spent" | "used_up" => "resets",
        _ => "ends",
    };
    let time = reason
        .at
        .map(|at| format!("; it {verb} {}", estimate(at, now)));
    reason.message.clone() + &time.unwrap_or_default()
}

/// The cells of a list: arrivals, starts and the time to drain.
pub(crate) fn columns(flow: Option<Flow>, now: Timestamp) -> [Cell; 3] {
    flow.map_or_else(Default::default, |flow| {
        let left = flow.drains_at.map(|at| cell(time_left(at, now)));
        let drain = left.or_else(|| without_time(flow)).unwrap_or_default();
        [rate(flow.arrivals_per_s), rate(flow.starts_per_s), drain]
    })
}

/// The same as named lines.
pub(crate) fn lines(flow: Option<Flow>, now: Timestamp) -> [Line; 3] {
    let drain = |flow: Flow| {
        let time = flow.drains_at.map(|at| cell(estimate(at, now)));
        time.or_else(|| without_time(flow))
    };
    [
        ("arrival rate", flow.map(|it| rate(it.arrivals_per_s))),
        ("start rate", flow.map(|it| rate(it.starts_per_s))),
        ("drains", flow.and_then(drain)),
    ]
}

fn without_time(flow: Flow) -> Option<Cell> {
    Some(match flow.drain? {
        Drain::NotDraining => Cell::new(Tone::Bad, "not draining"),
        _ => cell("unknown"),
    })
}

/// For example `in about 1h5m, at 2026-01-01T01:05:00.000Z`.
pub(crate) fn estimate(at: Timestamp, now: Timestamp) -> String {
    format!("in about {}, at {at}", time_left(at, now))
}

/// In the shortest unit that gives at least 1.
fn rate(per_s: f64) -> Cell {
    cell(rate_text(per_s))
}

fn rate_text(per_s: f64) -> String {
    if per_s <= 0.0 {
        return "0/s".to_owned();
    }
    let units = [(1.0, "s"), (60.0, "m"), (3_600.0, "h")];
    let mut units = units.into_iter();
    let (seconds, unit) = units
        .find(|(seconds, _)| per_s * seconds >= 0.995)
        .unwrap_or((86_400.0, "d"));
    let count = per_s * seconds;
    let steps = if count < 10.0 { 10.0 } else { 1.0 };
    format!("{}/{unit}", (count * steps).round() / steps)
}

/// The two largest units, which is all that an estimate is good for.
fn time_left(at: Timestamp, now: Timestamp) -> String {
    let seconds = (at.unix_ms() - now.unix_ms())
        .max(1)
        .unsigned_abs()
        .div_ceil(1_000);
    let units = [(86_400, "d"), (3_600, "h"), (60, "m"), (1, "s")];
    let pairs = units.iter().zip(&units[1..]);
    let mut pairs = pairs.filter(|((large, _), _)| seconds >= *large);
    match pairs.next() {
        Some(((large, name), (small, small_name))) => match seconds % large / small {
            0 => format!("{}{name}", seconds / large),
            rest => format!("{}{name}{rest}{small_name}", seconds / large),
        },
        None => format!("{seconds}s"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rates_and_times_use_a_fitting_unit() {
        let rates = [0.0, 250.0, 1.26, 0.5, 0.00278, 0.000_023_1].map(rate_text);
        assert_eq!(rates, ["0/s", "250/s", "1.3/s", "30/m", "10/h", "2/d"]);
        let after = |seconds: i64| Timestamp::from_unix_ms(1_000_000 + seconds * 1_000);
        let times = [-5, 59, 60, 1_810, 3_900, 90_000].map(|it| time_left(after(it), after(0)));
        assert_eq!(times, ["1s", "59s", "1m", "30m10s", "1h5m", "1d1h"]);
    }
}
