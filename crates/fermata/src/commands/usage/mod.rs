//! `fermata usage`: the history of a quota, pool or rate bucket.

mod gaps;
pub(super) mod spending;
mod view;

use fermata_api::named_quotas::Quota;
use fermata_api::problem::ErrorCode;
use fermata_api::time::Timestamp;
use fermata_api::usage::{
    Month, SpendingQuery, USAGE_TENANTS_MAX, UsageGroup, UsageQuery, UsageStep,
};
use fermata_client::{Client, ClientError};
use fermata_ids as ids;

use super::impact::unless_refused;
use crate::config::arguments::key;
use crate::config::remote::RemoteArgs;
use crate::config::time::{Past, now_us};
use crate::error::CommandError;
use crate::output::logging::warn;
use crate::output::printer::{Format, Printer, print_document};
use crate::process::runtime::block_on;

/// Text shows a longer range by day, because its hours would not fit a screen.
const HOURLY_TEXT_MS_MAX: i64 = 3 * 86_400_000;

#[derive(Debug, clap::Args)]
#[command(after_help = "\
The cluster keeps minutes for a day, hours and days for 35 days, and a quota's totals by billing
month for 13 months. If a quota or an ancestor has a daily, weekly or monthly rate, midnights, days
and months follow that budget's time zone and billing day. Otherwise midnights are local, and days
are UTC. A report that is incomplete says why.

Examples:
  fermata usage openai
  fermata usage openai --since yesterday --until today --by tenant
  fermata usage openai --month 2026-11 --by tenant --csv
  fermata usage org --by quota --tenant acme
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
    /// Show a quota's billing month that begins in this month, such as 2026-11
    #[arg(long, value_name = "YYYY-MM", value_parser = month, conflicts_with_all = ["since", "until"])]
    month: Option<Month>,
    /// The length of a row [default: by the range]
    #[arg(long, value_enum)]
    step: Option<Step>,
    /// Show the totals of each tenant, or of each quota under this one, instead of each period. By
    /// quota, the range is whole days, and the current billing month by default
    #[arg(long, value_enum)]
    by: Option<Group>,
    /// Count only this tenant; implies --by quota
    #[arg(long, value_name = "NAME", value_parser = key)]
    tenant: Option<String>,
    /// Print the rows as CSV, whatever the output format is; with --by tenant, list every tenant
    #[arg(long)]
    csv: bool,
}

#[derive(Clone, Copy, Debug, clap::ValueEnum)]
enum Step {
    Minute,
    Hour,
    Day,
}

#[derive(Clone, Copy, Debug, PartialEq, clap::ValueEnum)]
enum Group {
    Tenant,
    Quota,
}

fn month(text: &str) -> Result<Month, &'static str> {
    Month::parse(text).ok_or("expected a year and month, such as 2026-11")
}

pub(crate) fn run(args: &UsageArgs, printer: Printer) -> Result<(), CommandError> {
    let client = args.remote.client()?;
    block_on(async {
        let quota = match ids::prefix(&args.name) {
            None => unless_refused(client.get_quota(&args.name).await)?,
            Some(_) => None,
        };
        let query = query(args, quota, printer);
        if args.by == Some(Group::Quota) || args.tenant.is_some() {
            return by_quota(&client, args, query, printer).await;
        }
        if args.csv && args.by.is_some() {
            let (csv, reasons) = all_tenants(&client, &args.name, query).await?;
            return print_csv(&csv, reasons, printer.format);
        }
        let history = fetch(&client, &args.name, async |id| {
            client.usage(id, &query).await
        })
        .await?;
        if args.csv {
            let reasons = history.incomplete.iter().copied().map(gaps::explain);
            return print_csv(&history.to_csv(), reasons.collect(), printer.format);
        }
        printer.show(&history, |printer| view::details(&history, printer))
    })
}

async fn by_quota(
    client: &Client,
    args: &UsageArgs,
    range: UsageQuery,
    printer: Printer,
) -> Result<(), CommandError> {
    if args.step.is_some() || args.by == Some(Group::Tenant) {
        let message = "--tenant and --by quota take neither --step nor --by tenant";
        return Err(CommandError::Usage(message.to_owned()));
    }
    let mut query = SpendingQuery::default();
    (query.since, query.until, query.month) = (range.since, range.until, range.month);
    query.tenant.clone_from(&args.tenant);
    let found = client.quota_spending(&args.name, &query).await?;
    if args.csv {
        let reasons = found.incomplete.iter().copied().map(gaps::explain);
        return print_csv(&found.to_csv(), reasons.collect(), printer.format);
    }
    printer.show(&found, |printer| spending::details(&found, printer))
}

/// The node's CSV, which has more tenants than JSON can list, and the reasons why it is incomplete.
async fn all_tenants(
    client: &Client,
    name: &str,
    mut query: UsageQuery,
) -> Result<(String, Vec<String>), ClientError> {
    query.limit = None;
    let csv = fetch(client, name, async |id| client.usage_csv(id, &query).await).await?;
    let reasons = gaps::in_csv(&csv).unwrap_or_default();
    Ok((csv, reasons))
}

fn print_csv(csv: &str, reasons: Vec<String>, format: Format) -> Result<(), CommandError> {
    let printed = print_document(&csv.replace("\r\n", "\n"));
    // Last, so that the rows do not scroll it away.
    for reason in reasons {
        warn(format, &format!("the report is incomplete: {reason}"));
    }
    printed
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
    query.month = args.month;
    query.local_days = local_days;
    query.limit = args.by.map(|_| USAGE_TENANTS_MAX);
    query.by = args.by.map(|_| UsageGroup::Tenant);
    query.step = match args.step {
        Some(Step::Minute) => Some(UsageStep::Minute),
        Some(Step::Hour) => Some(UsageStep::Hour),
        Some(Step::Day) => Some(UsageStep::Day),
        None => (is_long && lists_periods).then_some(UsageStep::Day),
    };
    query
}

/// A name without the prefix of an id is a quota or capacity key, or else an event.
async fn fetch<T>(
    client: &Client,
    name: &str,
    read: impl AsyncFn(&str) -> Result<T, ClientError>,
) -> Result<T, ClientError> {
    if ids::prefix(name).is_some() {
        return read(name).await;
    }
    match read(&ids::join(ids::CAPACITY, name)).await {
        Err(error) if error.code() == Some(ErrorCode::UnknownPool) => {
            if client.get_event(name).await.is_err() {
                // This error has no ID in it, and suggests a similar name.
                return Err(client.get_quota(name).await.err().unwrap_or(error));
            }
            read(&ids::join(ids::EVENT, name)).await
        }
        response => response,
    }
}
