//! `fermata quota reset`: discards what some rates of a quota have counted (S126).

use fermata_api::named_quotas::QuotaRate;
use fermata_api::quota_controls::{QuotaResetRequest, QuotaResetView, RateReset};
use fermata_client::Client;
use fermata_ids::amount::number;

use super::overrides::subject;
use crate::config::arguments::key;
use crate::config::quota_rate::{format_rate_name, rate_name};
use crate::error::CommandError;
use crate::output::printer::Printer;

#[derive(Debug, Default, clap::Args)]
#[command(after_help = "\
Waiting jobs may start at once, although the vendor still counts the earlier ones. The usage history
is kept.

Examples:
  fermata quota reset openai --dry-run
  fermata quota reset openai
  fermata quota reset openai --rate tokens/month --tenant acme")]
pub(crate) struct ResetArgs {
    /// Quota name
    #[arg(value_parser = key)]
    name: String,
    /// Reset only this rate, such as tokens/1m or tokens/month; may be repeated
    #[arg(long, value_name = "[UNIT/]LENGTH", value_parser = rate_name)]
    rate: Vec<QuotaRate>,
    /// Reset only this tenant's rates [default: the shared rates and those of all tenants]
    #[arg(long, value_name = "NAME", value_parser = key)]
    tenant: Option<String>,
    /// Show what would happen, and change nothing
    #[arg(long)]
    dry_run: bool,
}

impl ResetArgs {
    pub(crate) fn of(name: &str, dry_run: bool) -> Self {
        Self {
            name: name.to_owned(),
            dry_run,
            ..Self::default()
        }
    }
}

pub(crate) async fn run(
    client: &Client,
    args: &ResetArgs,
    printer: Printer,
) -> Result<(), CommandError> {
    let mut request = QuotaResetRequest::default();
    request.tenant.clone_from(&args.tenant);
    request.rates =
        (!args.rate.is_empty()).then(|| args.rate.iter().cloned().map(Into::into).collect());
    request.dry_run = args.dry_run;
    let view = client.reset_quota(&args.name, &request).await?;
    printer.show_next(&view, |_| describe(args, &view))
}

fn describe(args: &ResetArgs, view: &QuotaResetView) -> String {
    let (result, discarded, kept, start) = if args.dry_run {
        ("would be reset", "discards", "keeps", "would start")
    } else {
        ("reset", "discarded", "kept", "start")
    };
    let has_effect = view.rates.iter().any(|rate| rate.discarded);
    let result = if has_effect {
        result
    } else {
        "unchanged; a day, week or month is reset only if --rate names it"
    };
    let mut text = format!("{} {result}\n", subject(&args.name, args.tenant.as_deref()));
    for RateReset {
        rate,
        used,
        discarded: is_discarded,
        ..
    } in &view.rates
    {
        let verb = if *is_discarded { discarded } else { kept };
        text += &format!("  {verb} {}\n", amount(rate, *used));
    }
    if view.queued > 0 {
        let some = view
            .may_start
            .map_or("an unknown number".to_owned(), |jobs| jobs.to_string());
        text += &format!("  {some} of {} waiting {start} now\n", view.queued);
    }
    text
}

fn amount(rate: &QuotaRate, used: Option<u64>) -> String {
    let name = format_rate_name(rate);
    used.map_or_else(
        || format!("every tenant's {name}"),
        |used| format!("{} of {name}", number(&rate.unit, used)),
    )
}
