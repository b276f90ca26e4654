//! `fermata usage`: the history of a quota, pool or rate bucket.

use fermata_api::named_quotas::{Quota, RateUsage};
use fermata_api::problem::ErrorCode;
use fermata_api::time::Timestamp;
use fermata_api::usage::{
    RatePeak, USAGE_TENANTS_MAX, UsageCounts, UsageFigures, UsageGroup, UsageHistory, UsageQuery,
    UsageStep,
};
use fermata_client::{Client, ClientError};

use super::impact::unless_refused;
use crate::config::remote::RemoteArgs;
use crate::config::scope::ScopeKind;
use crate::config::time::{Past, now_us};
use crate::error::CommandError;
use crate::output::printer::{Format, Printer, Tone, print_document};
use crate::output::table::{Cell, cell, fields, maybe, of, table, table_of};
use crate::process::runtime::block_on;

/// Text shows a longer range by day, because its hours would not fit a screen.
const HOURLY_TEXT_MS_MAX: i64 = 3 * 86_400_000;

const PEAKS_NOTE: &str = "Peaks include estimates that were later settled lower; totals do not.";

#[derive(Debug, clap::Args)]
#[command(after_help = "\
The cluster keeps minutes for a day, and hours for 35 days. If a quota has a daily, weekly or
monthly rate, midnights and days follow that rate's time zone. Otherwise midnights are local, and
days are UTC.

Examples:
  fermata usage openai
  fermata usage openai --since yesterday --until today --by tenant
  fermata usage event:sync --since 30d --step day --csv")]
pub(crate) struct UsageArgs {
    #[command(flatten)]
    remote: RemoteArgs,
    /// A quota or event, or an id such as event:sync or rate:github
    name: String,
    /// Start this long ago (12h, 30d), at a midnight (yesterday, today, month, 2026-03-02) or at an
    /// RFC 3339 timestamp [default: 24 hours before the end]
    #[arg(long, value_name = "TIME", value_parser = Past::parse)]
    since: Option<Past>,
    /// End at this time [default: now]
    #[arg(long, value_name = "TIME", value_parser = Past::parse)]
    until: Option<Past>,
    /// The length of a row [default: by the range]
    #[arg(long, value_enum)]
    step: Option<Step>,
    /// Show the totals of each tenant instead of each period
    #[arg(long, value_enum)]
    by: Option<Group>,
    /// Print the rows as CSV, whatever the output format is
    #[arg(long)]
    csv: bool,
}

#[derive(Clone, Copy, Debug, clap::ValueEnum)]
enum Step {
    Minute,
    Hour,
    Day,
}

#[derive(Clone, Copy, Debug, clap::ValueEnum)]
enum Group {
    Tenant,
}

pub(crate) fn run(args: &UsageArgs, printer: Printer) -> Result<(), CommandError> {
    let client = args.remote.client()?;
    let history = block_on(async {
        let quota = match ScopeKind::of(&args.name) {
            None => unless_refused(client.get_quota(&args.name).await)?,
            Some(_) => None,
        };
        let mut query = query(args, quota, printer);
        match fetch(&client, &args.name, &query).await {
            // Older nodes have neither parameter.
            Err(error) if error.code() == Some(ErrorCode::UnknownField) => {
                (query.local_days, query.limit) = (None, None);
                Ok(fetch(&client, &args.name, &query).await?)
            }
            response => Ok(response?),
        }
    })?;
    if args.csv {
        return print_document(&history.to_csv().replace("\r\n", "\n"));
    }
    printer.show(&history, |printer| details(&history, printer))
}

fn query(args: &UsageArgs, quota: Option<Quota>, printer: Printer) -> UsageQuery {
    let (local_days, quota) = (quota.as_ref().map(|_| true), quota.unwrap_or_default());
    let [since, until] =
        [&args.since, &args.until].map(|time| Some(time.as_ref()?.of_quota(&quota)));
    let end_ms = until.map_or(now_us() / 1_000, Timestamp::unix_ms);
    let is_long = since.is_some_and(|it| end_ms - it.unix_ms() > HOURLY_TEXT_MS_MAX);
    let lists_periods = printer.format == Format::Text && !args.csv && args.by.is_none();
    let mut query = UsageQuery::default();
    (query.since, query.until) = (since, until);
    query.local_days = local_days;
    query.limit = args.by.map(|_| USAGE_TENANTS_MAX);
    query.by = args.by.map(|Group::Tenant| UsageGroup::Tenant);
    query.step = match args.step {
        Some(Step::Minute) => Some(UsageStep::Minute),
        Some(Step::Hour) => Some(UsageStep::Hour),
        Some(Step::Day) => Some(UsageStep::Day),
        None => (is_long && lists_periods).then_some(UsageStep::Day),
    };
    query
}

/// A name without the prefix of an id is a quota or capacity key, or else an event.
async fn fetch(
    client: &Client,
    name: &str,
    query: &UsageQuery,
) -> Result<UsageHistory, ClientError> {
    if ScopeKind::of(name).is_some() {
        return client.usage(name, query).await;
    }
    match client.usage(&ScopeKind::Capacity.id(name), query).await {
        Err(error) if error.code() == Some(ErrorCode::UnknownPool) => {
            if client.get_event(name).await.is_err() {
                // This error has no ID in it, and suggests a similar name.
                return Err(client.get_quota(name).await.err().unwrap_or(error));
            }
            client.usage(&ScopeKind::Event.id(name), query).await
        }
        response => response,
    }
}

fn details(history: &UsageHistory, printer: Printer) -> String {
    let pool = match &history.quota {
        Some(quota) => ("quota", Some(cell(quota))),
        None => ("pool", Some(cell(&history.pool))),
    };
    if history.points.is_empty() {
        let recorded = match history.recorded_since {
            Some(since) => format!("nothing in this range; this step is recorded since {since}"),
            None => "nothing".to_owned(),
        };
        return fields(printer, [pool, ("recorded", Some(cell(recorded)))]);
    }
    let total = &history.total;
    let range = [
        ("time zone", history.time_zone.as_ref().map(cell)),
        ("from", Some(cell(history.since))),
        ("to", Some(cell(history.until))),
    ];
    let (labels, sums) = (labels(history), sums(history, &total.counts));
    let labels = labels.iter().map(String::as_str);
    let levels = [
        ("peak running", Some(cell(total.peak_running))),
        ("peak waiting", Some(cell(total.peak_queued))),
    ];
    let lines = [pool].into_iter().chain(range);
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
        Some(_) => tenants(history, printer),
        None => periods(history, printer),
    });
    parts.join("\n")
}

/// The names of [`sums`].
fn labels(history: &UsageHistory) -> Vec<String> {
    let units = history.total.counts.units.keys().cloned();
    let rest = ["failures", "throttles", "backoffs", "mean wait", "max wait"];
    let labels = ["starts".to_owned()].into_iter().chain(units);
    labels.chain(rest.map(String::from)).collect()
}

fn sums(history: &UsageHistory, counts: &UsageCounts) -> Vec<Cell> {
    let units = history.total.counts.units.keys();
    let units = units.map(|unit| counts.units.get(unit).copied().unwrap_or(0));
    let rest = [counts.failures, counts.throttles, counts.backoffs];
    let numbers = [counts.starts].into_iter().chain(units).chain(rest);
    let waits = [counts.wait_mean_ms, counts.wait_max_ms];
    let waits = waits.map(|ms| cell(format!("{:.1}s", ms as f64 / 1e3)));
    numbers.map(cell).chain(waits).collect()
}

fn heading(history: &UsageHistory, first: &str) -> Vec<String> {
    let labels = labels(history).into_iter().map(|it| it.to_uppercase());
    [first.to_owned()].into_iter().chain(labels).collect()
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
        of(peak.used, Some(peak.limit)),
        percent(peak),
        maybe(first.filter(|_| peak.used > 0).map(|point| point.at)),
    ]
}

fn budget_row(rate: &RateUsage) -> Option<[Cell; 4]> {
    Some([
        cell(&rate.unit),
        of(rate.used, Some(rate.limit)).with_suffix(&rate.unit),
        Cell::new(Tone::Bad, rate.runs_out_at?.to_string()),
        maybe(rate.resets_at),
    ])
}

fn tenants(history: &UsageHistory, printer: Printer) -> String {
    let named = history.tenants.iter().flatten();
    // Quotes keep a tenant apart from the row of the rest.
    let named = named.map(|it| match it.tenant.starts_with(['(', '"']) {
        true => (format!("{:?}", it.tenant), &it.counts),
        false => (it.tenant.clone(), &it.counts),
    });
    let other = history.other.iter().map(|it| ("(other)".to_owned(), it));
    let rows = named.chain(other).map(|(name, counts)| {
        let first = [cell(name), share(counts, history)];
        Vec::from_iter(first.into_iter().chain(sums(history, counts)))
    });
    let mut heading = heading(history, "TENANT");
    heading.insert(1, "SHARE".to_owned());
    table_of(printer, &heading, &Vec::from_iter(rows))
}

/// The share of the unit by which tenants are sorted. Older nodes name none.
fn share(counts: &UsageCounts, history: &UsageHistory) -> Cell {
    let amount = |counts: &UsageCounts| match &history.ranked_by {
        Some(unit) => counts.units.get(unit).copied().unwrap_or(0),
        None => counts.starts,
    };
    let percent =
        (u128::from(amount(counts)) * 100).checked_div(amount(&history.total.counts).into());
    maybe(percent.map(|percent| format!("{percent}%")))
}

/// Omits the periods without activity or jobs.
fn periods(history: &UsageHistory, printer: Printer) -> String {
    let is_busy = |it: &UsageFigures| {
        it.counts != UsageCounts::default() || it.peak_running + it.peak_queued > 0
    };
    let rates = || history.total.peaks.iter().map(|peak| &peak.rate);
    let points = history.points.iter().filter(|it| is_busy(&it.figures));
    let rows = points.map(|point| {
        let figures = &point.figures;
        let mut row = vec![local_date(history, point.at).unwrap_or_else(|| cell(point.at))];
        row.extend(sums(history, &figures.counts));
        row.push(cell(figures.peak_queued));
        let peaks = rates().map(|rate| figures.peaks.iter().find(|it| it.rate == *rate));
        row.extend(peaks.map(|peak| peak.map(percent).unwrap_or_default()));
        row
    });
    let mut heading = heading(history, "TIME");
    heading.push("WAITING".to_owned());
    heading.extend(rates().cloned());
    table_of(printer, &heading, &Vec::from_iter(rows))
}

/// The date of a daily point in the quota's zone.
fn local_date(history: &UsageHistory, start: Timestamp) -> Option<Cell> {
    let zone = history
        .time_zone
        .as_ref()
        .filter(|_| history.step == UsageStep::Day)?;
    // A day begins with the hour that its midnight is in.
    let hour_end = jiff::Timestamp::from_millisecond(start.unix_ms() + 3_599_999).ok()?;
    Some(cell(hour_end.in_tz(zone).ok()?.date()))
}
