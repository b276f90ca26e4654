//! Renders a usage history as text.

use std::collections::BTreeSet;

use fermata_api::named_quotas::RateUsage;
use fermata_api::time::Timestamp;
use fermata_api::usage::{RatePeak, UsageCounts, UsageFigures, UsageHistory, UsageStep};
use fermata_ids::amount::{MONEY, number};

use super::gaps;
use crate::output::printer::{Printer, Tone};
use crate::output::table::{Cell, amount_of, cell, fields, maybe, of, table, table_of};

const PEAKS_NOTE: &str = "Peaks include estimates that were later settled lower; totals do not.";
const ROWS_NOTE: &str = "The total includes periods whose rows are no longer kept.";
const OWN_MONTH_NOTE: &str =
    "Tenants with FROM and TO have their own billing day, so the rows may not add up to the total.";

pub(super) fn details(history: &UsageHistory, printer: Printer) -> String {
    let pool = match &history.quota {
        Some(quota) => ("quota", Some(cell(quota))),
        None => ("pool", Some(cell(&history.pool))),
    };
    let gaps = gaps::lines(&history.incomplete);
    let has_points = !history.points.is_empty();
    if !has_points && all_counts(history).all(|it| *it == UsageCounts::default()) {
        let recorded = match history.recorded_since {
            Some(since) => format!("nothing in this range; this step is recorded since {since}"),
            None => "nothing".to_owned(),
        };
        let lines = [pool, ("recorded", Some(cell(recorded)))];
        return fields(printer, lines.into_iter().chain(gaps));
    }
    let total = &history.total;
    let range = [
        ("time zone", history.time_zone.as_ref().map(cell)),
        ("from", Some(cell(history.since))),
        ("to", Some(cell(history.until))),
    ];
    let columns = Columns::new(all_counts(history));
    let (labels, sums) = (columns.labels(), columns.cells(&total.counts));
    let labels = labels.iter().map(String::as_str);
    // Peaks are kept only with the points.
    let levels = [
        ("peak running", has_points.then(|| cell(total.peak_running))),
        ("peak waiting", has_points.then(|| cell(total.peak_queued))),
    ];
    let lines = [vec![pool], range.into(), gaps].concat().into_iter();
    let lines = lines
        .chain(labels.zip(sums.into_iter().map(Some)))
        .chain(levels);
    let mut parts = vec![fields(printer, lines)];
    if !total.peaks.is_empty() {
        let rows = Vec::from_iter(total.peaks.iter().map(|it| peak_row(history, it)));
        let peaks = table(printer, ["RATE", "PEAK", "SHARE", "REACHED IN"], &rows);
        parts.push(format!("{peaks}{PEAKS_NOTE}\n"));
    }
    let budgets = Vec::from_iter(history.rates.iter().filter_map(budget_row));
    if !budgets.is_empty() {
        let heading = ["BUDGET", "USED NOW", "RUNS OUT AT", "RESETS AT"];
        parts.push(table(printer, heading, &budgets));
    }
    parts.push(match history.tenants {
        Some(_) => tenants(history, &columns, printer),
        None => periods(history, &columns, printer),
    });
    parts.join("\n")
}

/// A tenant's own month may have usage that the total lacks.
fn all_counts(history: &UsageHistory) -> impl Iterator<Item = &UsageCounts> + Clone {
    let tenants = history.tenants.iter().flatten().map(|it| &it.counts);
    tenants.chain([&history.total.counts])
}

/// The sums that the total and each row show.
pub(super) struct Columns<'a> {
    units: BTreeSet<&'a String>,
    /// Pools without a quota count none, so a 0 would mislead.
    has_denials: bool,
}

impl<'a> Columns<'a> {
    pub(super) fn new(mut all: impl Iterator<Item = &'a UsageCounts> + Clone) -> Self {
        Self {
            units: all.clone().flat_map(|it| it.units.keys()).collect(),
            has_denials: all.any(|it| it.denials > 0),
        }
    }

    fn labels(&self) -> Vec<String> {
        let units = self.units.iter().map(|unit| {
            if *unit == MONEY {
                "spent"
            } else {
                unit.as_str()
            }
        });
        let rest = ["failures", "throttles", "backoffs", "mean wait", "max wait"];
        let labels = ["starts"].into_iter().chain(units).chain(rest);
        let denials = self.has_denials.then_some("denials");
        labels.chain(denials).map(String::from).collect()
    }

    pub(super) fn cells(&self, counts: &UsageCounts) -> Vec<Cell> {
        let units = self.units.iter();
        let units =
            units.map(|unit| cell(number(unit, counts.units.get(*unit).copied().unwrap_or(0))));
        let rest = [counts.failures, counts.throttles, counts.backoffs];
        let numbers = [cell(counts.starts)]
            .into_iter()
            .chain(units)
            .chain(rest.map(cell));
        let waits = [counts.wait_mean_ms, counts.wait_max_ms];
        let waits = waits.map(|ms| cell(format!("{:.1}s", ms as f64 / 1e3)));
        let denials = self.has_denials.then(|| cell(counts.denials));
        numbers.chain(waits).chain(denials).collect()
    }

    pub(super) fn heading(&self, first: &str) -> Vec<String> {
        let labels = self.labels().into_iter().map(|it| it.to_uppercase());
        [first.to_owned()].into_iter().chain(labels).collect()
    }
}

fn percent(peak: &RatePeak) -> Cell {
    let percent = (u128::from(peak.used) * 100).checked_div(peak.limit.into());
    maybe(percent.map(|it| format!("{it}%")))
}

fn peak_row(history: &UsageHistory, peak: &RatePeak) -> [Cell; 4] {
    let mut points = history.points.iter();
    let first = points.find(|point| point.figures.peaks.contains(peak));
    [
        cell(&peak.rate),
        if peak.unit == MONEY {
            amount_of(MONEY, peak.used, peak.limit)
        } else {
            of(peak.used, Some(peak.limit))
        },
        percent(peak),
        maybe(first.filter(|_| peak.used > 0).map(|point| point.at)),
    ]
}

fn budget_row(rate: &RateUsage) -> Option<[Cell; 4]> {
    Some([
        cell(&rate.unit),
        amount_of(&rate.unit, rate.used, rate.limit),
        Cell::new(Tone::Busy, rate.runs_out_at?.to_string()),
        maybe(rate.resets_at),
    ])
}

fn tenants(history: &UsageHistory, columns: &Columns, printer: Printer) -> String {
    let named = || history.tenants.iter().flatten();
    let has_own_months = named().any(|it| it.since.is_some());
    let row = |name: String, counts: &UsageCounts, own_month: [Option<Timestamp>; 2]| {
        // The total covers another range than a tenant's own month.
        let share = own_month[0]
            .is_none()
            .then(|| share(counts, &history.total.counts, history.ranked_by.as_ref()));
        let mut row = vec![cell(name), share.unwrap_or_default()];
        row.extend(columns.cells(counts));
        if has_own_months {
            row.extend(own_month.map(maybe));
        }
        row
    };
    let rows = named().map(|it| {
        // Quotes distinguish a tenant named `(other)` from the row with that label.
        let name = if it.tenant.starts_with(['(', '"']) {
            format!("{:?}", it.tenant)
        } else {
            it.tenant.clone()
        };
        row(name, &it.counts, [it.since, it.until])
    });
    let other = history.other.iter();
    let other = other.map(|counts| row("(other)".to_owned(), counts, [None; 2]));
    let rows = Vec::from_iter(rows.chain(other));
    let mut heading = columns.heading("TENANT");
    heading.insert(1, "SHARE".to_owned());
    if !has_own_months {
        return table_of(printer, &heading, &rows);
    }
    heading.extend(["FROM", "TO"].map(String::from));
    format!("{}{OWN_MONTH_NOTE}\n", table_of(printer, &heading, &rows))
}

/// The share of the unit by which rows are sorted.
pub(super) fn share(counts: &UsageCounts, total: &UsageCounts, unit: Option<&String>) -> Cell {
    let amount = |counts: &UsageCounts| match unit {
        Some(unit) => counts.units.get(unit).copied().unwrap_or(0),
        None => counts.starts,
    };
    let percent = (u128::from(amount(counts)) * 100).checked_div(amount(total).into());
    maybe(percent.map(|percent| format!("{percent}%")))
}

/// Omits the periods without activity or jobs.
fn periods(history: &UsageHistory, columns: &Columns, printer: Printer) -> String {
    if history.points.is_empty() {
        return format!("{ROWS_NOTE}\n");
    }
    let is_busy = |it: &UsageFigures| {
        it.counts != UsageCounts::default() || it.peak_running + it.peak_queued > 0
    };
    let rates = || history.total.peaks.iter().map(|peak| &peak.rate);
    let points = history.points.iter().filter(|it| is_busy(&it.figures));
    let rows = points.map(|point| {
        let figures = &point.figures;
        let mut row = vec![local_date(history, point.at).unwrap_or_else(|| cell(point.at))];
        row.extend(columns.cells(&figures.counts));
        row.push(cell(figures.peak_queued));
        let peaks = rates().map(|rate| figures.peaks.iter().find(|it| it.rate == *rate));
        row.extend(peaks.map(|peak| peak.map_or_default(percent)));
        row
    });
    let mut heading = columns.heading("TIME");
    heading.push("WAITING".to_owned());
    heading.extend(rates().cloned());
    let table = table_of(printer, &heading, &Vec::from_iter(rows));
    if !history.points_cover_total() {
        return format!("{table}{ROWS_NOTE}\n");
    }
    table
}

/// The date of a daily point in the quota's zone.
fn local_date(history: &UsageHistory, start: Timestamp) -> Option<Cell> {
    let zone = history
        .time_zone
        .as_ref()
        .filter(|_| history.step == UsageStep::Day)?;
    // History is kept in UTC hours, so a day can start before local midnight, as in India. The end
    // of its first hour always has the right date.
    let hour_end = jiff::Timestamp::from_millisecond(start.unix_ms() + 3_599_999).ok()?;
    Some(cell(hour_end.in_tz(zone).ok()?.date()))
}
