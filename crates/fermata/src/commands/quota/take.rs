//! `fermata quota take` and `charge`: use a quota's rates without submitting a job (S86).

use std::collections::BTreeSet;
use std::time::Duration;

use fermata_api::bounds::WAIT_S_MAX;
use fermata_api::jobs::Priority;
use fermata_api::named_quotas::QuotaReceipt;
use fermata_client::{Client, ClientError, TakeOutcome};
use fermata_ids::amount::part;
use fermata_supervisor::ShutdownSignals;

use crate::config::arguments::{id, key, priority};
use crate::config::cost::actual_cost;
use crate::config::duration::seconds;
use crate::error::CommandError;
use crate::output::logging::warn;
use crate::output::printer::Printer;

#[derive(Debug, clap::Args)]
pub(super) struct UsageArgs {
    /// Quota name
    #[arg(value_parser = key)]
    name: String,
    /// Cost in one unit, such as tokens=1200 or 0.25usd; may be repeated [default: 1 of each unit]
    #[arg(long, value_name = "UNIT=N", value_parser = actual_cost)]
    cost: Vec<(String, u64)>,
    /// Tenant whose rates are charged too
    #[arg(long, value_name = "NAME", value_parser = key)]
    tenant: Option<String>,
    /// Idempotency key: repeating the command with it charges nothing more
    #[arg(long, value_parser = id)]
    id: Option<String>,
}

#[derive(Debug, clap::Args)]
#[command(after_help = "\
A take needs no slot and is never refunded. The exit code is 0 if all rates were charged, and 4 if
none was. An interrupt ends the wait.

Examples:
  fermata quota take mail && ./send-one
  fermata quota take openai --cost tokens=1200 --tenant acme --wait 5m")]
pub(super) struct TakeArgs {
    #[command(flatten)]
    usage: UsageArgs,
    /// Priority from -100 to 100; higher goes first [default: 0]
    #[arg(long, value_name = "NUMBER", allow_negative_numbers = true, value_parser = priority)]
    priority: Option<Priority>,
    /// Wait in the quota's queue for up to this time, at most 1h
    #[arg(long, value_name = "DURATION", value_parser = seconds(0..=WAIT_S_MAX))]
    wait: Option<u64>,
}

impl UsageArgs {
    fn costs(&self) -> Result<&[(String, u64)], CommandError> {
        let mut seen = BTreeSet::new();
        match self.cost.iter().find(|(unit, _)| !seen.insert(unit)) {
            Some((unit, amount)) => Err(CommandError::Setting {
                name: "--cost",
                given: format!("{unit}={amount}"),
                allowed: format!("but {unit} already has a cost"),
            }),
            None => Ok(&self.cost),
        }
    }
}

pub(super) async fn take(
    client: &Client,
    args: &TakeArgs,
    printer: Printer,
) -> Result<(), CommandError> {
    let mut take = client.take_quota(&args.usage.name);
    for (unit, amount) in args.usage.costs()? {
        take = take.cost(unit, *amount);
    }
    if let Some(tenant) = &args.usage.tenant {
        take = take.tenant(tenant);
    }
    if let Some(id) = &args.usage.id {
        take = take.idempotency_key(id);
    }
    if let Some(priority) = args.priority {
        take = take.priority(priority);
    }
    let mut is_interrupted = false;
    let outcome = match args.wait {
        None | Some(0) => take.send().await?,
        Some(wait_s) => {
            // A take that is not withdrawn would be charged after this process has gone.
            let mut signals = ShutdownSignals::new()?;
            let interrupted = async {
                signals.next().await;
                is_interrupted = true;
            };
            let take = take.timeout(Duration::from_secs(wait_s));
            take.send_until(interrupted).await?
        }
    };
    match outcome {
        TakeOutcome::Granted(receipt) => show("took from", &receipt, printer),
        TakeOutcome::Denied { .. } if is_interrupted => Err(CommandError::TakeWithdrawn),
        TakeOutcome::Denied { problem, .. } => Err(ClientError::from(*problem).into()),
    }
}

pub(super) async fn charge(
    client: &Client,
    args: &UsageArgs,
    printer: Printer,
) -> Result<(), CommandError> {
    let mut charge = client.charge_quota(&args.name);
    for (unit, amount) in args.costs()? {
        charge = charge.cost(unit, *amount);
    }
    if let Some(tenant) = &args.tenant {
        charge = charge.tenant(tenant);
    }
    if let Some(id) = &args.id {
        charge = charge.idempotency_key(id);
    }
    let receipt = charge.send().await?;
    for rate in receipt
        .usage
        .rates
        .iter()
        .filter(|rate| rate.used > rate.limit)
    {
        let message = format!(
            "a rate of quota {} is now at {}, so other work waits; if this usage is from the past, \
             `fermata quota reset` empties the rates that are shorter than a day",
            args.name,
            part(&rate.unit, rate.used, rate.limit)
        );
        warn(printer.format, &message);
    }
    show("charged", &receipt, printer)
}

fn show(verb: &str, receipt: &QuotaReceipt, printer: Printer) -> Result<(), CommandError> {
    printer.show(receipt, |_| {
        let rates = receipt.usage.rates.iter();
        let left = rates.map(|it| format!("; {} left", part(&it.unit, it.remaining, it.limit)));
        format!("{verb} {}{}\n", receipt.quota, left.collect::<String>())
    })
}
