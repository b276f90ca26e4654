//! `fermata quota take` and `charge`: use a quota's rates without submitting a job (S86).

use std::collections::BTreeSet;
use std::time::Duration;

use fermata_api::bounds::WAIT_S_MAX;
use fermata_api::jobs::Priority;
use fermata_api::named_quotas::{QuotaReceipt, RateUsage};
use fermata_client::{Client, ClientError, TakeOutcome};
use fermata_ids::amount::part;
use fermata_supervisor::ShutdownSignals;

use super::overrides::subject;
use crate::config::arguments::{id, key, priority};
use crate::config::cost::actual_cost;
use crate::config::duration::seconds;
use crate::config::quota_rate::format_rate_name;
use crate::error::CommandError;
use crate::output::logging::warn;
use crate::output::printer::Printer;
use crate::process::enclosing::Enclosing;

#[derive(Debug, clap::Args)]
pub(super) struct UsageArgs {
    /// Quota name
    #[arg(value_parser = key)]
    name: String,
    /// Cost in one unit, such as tokens=1200 or 0.25usd; may be repeated [default: 1 of each unit]
    #[arg(long, value_name = "UNIT=N", value_parser = actual_cost)]
    cost: Vec<(String, u64)>,
    /// Tenant whose rates are charged too [default: the enclosing job's]
    #[arg(long, value_name = "NAME", value_parser = key)]
    tenant: Option<String>,
    /// Take no tenant from the enclosing job
    #[arg(long, conflicts_with = "tenant")]
    no_tenant: bool,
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
    fn inherited_tenant(&self) -> Option<String> {
        let inherits = self.tenant.is_none() && !self.no_tenant;
        inherits.then(|| Enclosing::from_environment().tenant(Some(&self.name)))?
    }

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
    } else if let Some(tenant) = args.usage.inherited_tenant() {
        take = take.inherited_tenant(tenant);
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
    } else if let Some(tenant) = args.inherited_tenant() {
        charge = charge.inherited_tenant(tenant);
    }
    if let Some(id) = &args.id {
        charge = charge.idempotency_key(id);
    }
    let receipt = charge.send().await?;
    warn_about_exceeded_rates(client, args, printer).await;
    show("charged", &receipt, printer)
}

/// The receipt lacks the limits of ancestors and tenants. The charge is stored, so a failed read is ignored.
async fn warn_about_exceeded_rates(client: &Client, args: &UsageArgs, printer: Printer) {
    let limits = match &args.tenant.clone().or_else(|| args.inherited_tenant()) {
        Some(tenant) => client
            .quota_tenant(&args.name, tenant)
            .await
            .map(|usage| usage.limits),
        None => client
            .get_quota(&args.name)
            .await
            .map(|quota| quota.usage.unwrap_or_default().limits),
    };
    for limit in limits.unwrap_or_default() {
        let RateUsage {
            unit,
            used,
            limit: count,
            ..
        } = limit.usage;
        let Some(rate) = limit.rate.filter(|_| used > count) else {
            continue;
        };
        let (name, owner) = (
            format_rate_name(&rate),
            subject(&limit.quota, limit.tenant.as_deref()),
        );
        let mut message = format!(
            "{name} of {owner} is now at {}, so other work waits",
            part(&unit, used, count)
        );
        if rate.period.is_none() {
            message +=
                "; if this usage is from the past, reset that rate with `fermata quota reset`";
        }
        warn(printer.format, &message);
    }
}

fn show(verb: &str, receipt: &QuotaReceipt, printer: Printer) -> Result<(), CommandError> {
    printer.show(receipt, |_| {
        let rates = receipt.usage.rates.iter();
        let left = rates.map(|it| format!("; {} left", part(&it.unit, it.remaining, it.limit)));
        format!("{verb} {}{}\n", receipt.quota, left.collect::<String>())
    })
}
