//! `fermata quota credit`: adds to budgets for their current period, or withdraws that (S151).

use fermata_api::credits::{ClearCreditsRequest, CreditView};
use fermata_api::named_quotas::QuotaRate;
use fermata_client::{Client, ClientError};
use fermata_ids::amount::number;
use uuid::Uuid;

use super::changes::find;
use super::overrides::subject;
use super::warnings;
use crate::config::arguments::{id, key};
use crate::config::quota_rate::{credited_rate, format_rate_name, rate_name};
use crate::error::CommandError;
use crate::output::logging::warn;
use crate::output::printer::{Format, Printer};

#[derive(Debug, clap::Args)]
#[command(after_help = "\
A budget is a rate per day, week or month. Credits add up, and end with the budget's current period.
Unlike an override, a credit stays on top of the count when the quota or the tenant's plan changes.

Examples:
  fermata quota credit org --rate tokens=10M/month
  fermata quota credit org --tenant acme --rate 5usd/month --id order-1041 --note 'top-up'
  fermata quota credit org --tenant acme --rate microusd/month --clear")]
pub(super) struct CreditArgs {
    /// Quota name
    #[arg(value_parser = key)]
    name: String,
    /// A budget with the count to add, such as 5usd/month; may be repeated
    #[arg(long, required = true, value_name = "RATE")]
    rate: Vec<String>,
    /// Credit this tenant's budgets instead of the shared ones
    #[arg(long, value_name = "NAME", value_parser = key)]
    tenant: Option<String>,
    /// Reason, for the audit log
    #[arg(long, value_name = "TEXT")]
    note: Option<String>,
    /// Idempotency key: repeating the command with it adds nothing more
    #[arg(long, value_parser = id)]
    id: Option<String>,
    /// Withdraw all of this period's credits; --rate needs no count, as in microusd/month
    #[arg(long, conflicts_with_all = ["note", "id"])]
    clear: bool,
}

impl CreditArgs {
    fn budgets(&self) -> Result<Vec<QuotaRate>, CommandError> {
        let mut budgets = Vec::new();
        for given in &self.rate {
            let invalid = |allowed| CommandError::Setting {
                name: "--rate",
                given: given.clone(),
                allowed,
            };
            let rate = self.budget(given).map_err(invalid)?;
            if find(&budgets, &rate).is_some() {
                let name = format_rate_name(&rate);
                return Err(invalid(format!("but another --rate also names {name}")));
            }
            budgets.push(rate);
        }
        Ok(budgets)
    }

    fn budget(&self, text: &str) -> Result<QuotaRate, String> {
        let rate = if self.clear {
            rate_name(text).or_else(|_| credited_rate(text)).map_err(
                |_| "expected [UNIT/]PERIOD, such as microusd/month; the period is day, week or month",
            )?
        } else {
            credited_rate(text)?
        };
        if rate.period.is_none() {
            let allowed = "expected a rate per day, week or month; for other rates, use \
                           `fermata override set`";
            return Err(allowed.to_owned());
        }
        Ok(rate)
    }
}

pub(super) async fn run(
    client: &Client,
    args: &CreditArgs,
    printer: Printer,
) -> Result<(), CommandError> {
    let budgets = args.budgets()?;
    let (view, result) = if args.clear {
        let view = clear(client, args, &budgets, printer.format).await?;
        (view, "credits cleared")
    } else {
        let view = add(client, args, &budgets).await?;
        // Without --id, only this command's own retry can be a repeat.
        let result = if view.repeated && args.id.is_some() {
            "was already credited under this --id"
        } else {
            "credited"
        };
        (view, result)
    };
    warnings::print(&view.warnings, printer.format);
    printer.show(&view, |_| {
        let mut text = format!("{} {result}\n", subject(&args.name, args.tenant.as_deref()));
        for (rate, usage) in budgets.iter().zip(&view.rates) {
            let name = format_rate_name(rate);
            let [left, limit, credit] =
                [usage.remaining, usage.limit, usage.credit].map(|it| number(&usage.unit, it));
            text += &format!("  {name}: {left} of {limit} left");
            if usage.credit > 0 {
                text += &format!(", including a credit of {credit}");
                text.extend(usage.resets_at.map(|end| format!(" until {end}")));
            }
            text.push('\n');
        }
        text
    })
}

async fn add(
    client: &Client,
    args: &CreditArgs,
    budgets: &[QuotaRate],
) -> Result<CreditView, CommandError> {
    // Generated here, so that the error for an unknown outcome can name it.
    let id = args
        .id
        .clone()
        .unwrap_or_else(|| Uuid::now_v7().to_string());
    let mut credit = client.credit_quota(&args.name).idempotency_key(&id);
    for rate in budgets {
        credit = credit.rate(rate.clone());
    }
    if let Some(tenant) = &args.tenant {
        credit = credit.tenant(tenant);
    }
    if let Some(note) = &args.note {
        credit = credit.note(note);
    }
    credit.send().await.map_err(|error| match error {
        ClientError::Unknown { .. } => CommandError::CreditUnknown {
            id,
            source: Box::new(error),
        },
        error => error.into(),
    })
}

async fn clear(
    client: &Client,
    args: &CreditArgs,
    budgets: &[QuotaRate],
    format: Format,
) -> Result<CreditView, CommandError> {
    let mut request = ClearCreditsRequest::default();
    request.tenant.clone_from(&args.tenant);
    request.rates = budgets.iter().cloned().map(Into::into).collect();
    let view = client.clear_quota_credits(&args.name, &request).await?;
    for given in args.rate.iter().filter(|text| credited_rate(text).is_ok()) {
        let message =
            format!("--clear ignores the count in {given}, and withdraws the whole credit");
        warn(format, &message);
    }
    Ok(view)
}
