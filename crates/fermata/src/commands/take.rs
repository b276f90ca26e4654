//! `fermata take`: takes units from a rate bucket without submitting a job (S72).

use std::time::Duration;

use fermata_api::bounds::{COUNT_MAX, DURATION_S_MAX};
use fermata_api::quotas::{TakeRequest, TakeView};
use fermata_client::{Client, ClientError, Take};
use tokio::time::{Instant, sleep};

use crate::config::arguments::{key, number};
use crate::config::duration::seconds;
use crate::config::rate::{Rate, StyleArg, rate};
use crate::config::remote::RemoteArgs;
use crate::error::CommandError;
use crate::output::logging::warn;
use crate::output::printer::Printer;
use crate::process::runtime::block_on;

/// The retry time is a lower bound, and may stay near zero while jobs wait for the bucket.
const PAUSE_MIN: Duration = Duration::from_millis(50);

#[derive(Debug, clap::Args)]
#[command(after_help = "\
The bucket is `rate:KEY`, which jobs with a `rate` limit of that key share. A take does not overtake
jobs that wait for the bucket, and it is never refunded.

The exit code is 0 if the units were taken, and 4 with the time to retry if they were not. After a
lost response the take is repeated, so it may be charged twice.

Examples:
  fermata take mail --rate 100/m && ./send-one
  fermata take tokens --rate 90000/m --cost 1200 --wait 5m")]
pub(crate) struct TakeArgs {
    /// Key of the bucket, without `rate:`
    #[arg(value_parser = key)]
    key: String,
    /// Units per window, such as 10/s, 100/m or 100/60 (seconds)
    #[arg(long, value_name = "UNITS/WINDOW", value_parser = rate)]
    rate: Rate,
    /// Rate algorithm [default: sliding, or token_bucket with --burst, or fixed per `day`]
    #[arg(long, value_enum, value_name = "STYLE")]
    style: Option<StyleArg>,
    /// Token bucket capacity [default: the number of units per window]
    #[arg(long, value_name = "NUMBER", value_parser = number(1..=COUNT_MAX))]
    burst: Option<u64>,
    /// Units to take [default: 1]
    #[arg(long, value_name = "NUMBER", value_parser = number(1..=COUNT_MAX))]
    cost: Option<u64>,
    /// Retry a denied take for up to this time. Waiting takes are not served in order
    #[arg(long, value_name = "DURATION", value_parser = seconds(1..=DURATION_S_MAX))]
    wait: Option<u64>,
    #[command(flatten)]
    remote: RemoteArgs,
}

pub(crate) fn run(args: &TakeArgs, printer: Printer) -> Result<(), CommandError> {
    if let Some(burst) = args.burst
        && args.rate.style(args.style, true) != StyleArg::TokenBucket
    {
        return Err(CommandError::Setting {
            name: "--burst",
            given: burst.to_string(),
            allowed: "but it requires --style token_bucket".to_owned(),
        });
    }
    let client = args.remote.client()?;
    let taken = block_on(async {
        let (taken, ()) = tokio::join!(
            take(&client, args),
            warn_of_quota(&client, &args.key, printer)
        );
        taken
    })?;
    printer.show(&taken, |_| {
        let TakeView {
            id,
            cost,
            remaining,
            ..
        } = &taken;
        format!("took {cost} from {id}; {remaining} left\n")
    })
}

async fn warn_of_quota(client: &Client, name: &str, printer: Printer) {
    if client.get_quota(name).await.is_ok() {
        let message =
            format!("this take ignores quota {name}; to count it there, use `fermata quota take`");
        warn(printer.format, &message);
    }
}

async fn take(client: &Client, args: &TakeArgs) -> Result<TakeView, CommandError> {
    let mut request = TakeRequest::new(args.rate.count, args.rate.window_s);
    request.style = Some(args.rate.style(args.style, args.burst.is_some()).into());
    request.burst = args.burst;
    request.cost = args.cost;
    let (since, wait) = (Instant::now(), Duration::from_secs(args.wait.unwrap_or(0)));
    loop {
        let (retry_after, problem) = match client.take(&args.key, &request).await? {
            Take::Granted(taken) => return Ok(taken),
            Take::Denied {
                retry_after,
                problem,
                ..
            } => (retry_after, problem),
        };
        match retry_after.map(|pause| pause.max(PAUSE_MIN)) {
            Some(pause) if pause <= wait.saturating_sub(since.elapsed()) => sleep(pause).await,
            _ => return Err(ClientError::from(problem).into()),
        }
    }
}
