//! `fermata quota`: manages named quotas, and takes from them (S78-S86).

pub(super) mod assign;
mod changes;
mod credit;
mod limits;
pub(super) mod overrides;
pub(super) mod reset;
mod set;
mod take;
mod tenant;
mod view;
pub(super) mod warnings;

use clap::Subcommand;

use super::batch::for_each;
use super::pagination::ListArgs;
use crate::config::arguments::key;
use crate::config::remote::RemoteArgs;
use crate::error::CommandError;
use crate::output::printer::Printer;
use crate::process::runtime::block_on;

#[derive(Debug, clap::Args)]
#[command(after_help = "\
A quota is a named set of limits that the cluster stores. Jobs, events and takes name it and send
only their cost. During an incident, see also `fermata pause` and `fermata override`.

Examples:
  fermata quota set openai --max 20 --rate 500/1m --rate tokens=90k/1m
  fermata exec --quota openai --cost tokens=1200 -- ./summarize
  fermata quota show openai")]
pub(crate) struct QuotaArgs {
    #[command(flatten)]
    remote: RemoteArgs,
    #[command(subcommand)]
    action: QuotaAction,
}

#[derive(Debug, Subcommand)]
enum QuotaAction {
    /// Create a quota, or change the given limits of an existing one
    Set(Box<set::SetArgs>),
    /// List quotas with their usage
    List(ListArgs),
    /// Show a quota and its usage by rate and tenant; --limit and --after page the tenants
    #[command(visible_alias = "get")]
    Show {
        /// Quota name
        #[arg(value_parser = key)]
        name: String,
        /// Show this tenant's plan, limits, spending and denials instead; this charges nothing
        #[arg(long, value_name = "NAME", value_parser = key, conflicts_with_all = ["limit", "after"])]
        tenant: Option<String>,
        #[command(flatten)]
        tenants: ListArgs,
    },
    /// Give tenants a plan or a billing day, or take them away
    Assign(assign::AssignArgs),
    /// Add to a daily, weekly or monthly budget for its current period only
    Credit(credit::CreditArgs),
    /// Discard what a quota's rates have counted, keeping days, weeks and months unless named
    Reset(reset::ResetArgs),
    /// Delete quotas that no event or unfinished job uses, with their tenants' plans and billing days
    Delete {
        /// Quota names
        #[arg(required = true, value_parser = key)]
        name: Vec<String>,
    },
    /// Charge all rates of a quota if they have room, without submitting a job
    Take(take::TakeArgs),
    /// Record usage that has already happened, even beyond the limit
    Charge(take::UsageArgs),
}

pub(crate) fn run(args: &QuotaArgs, printer: Printer) -> Result<(), CommandError> {
    let client = args.remote.client()?;
    block_on(async {
        match &args.action {
            QuotaAction::Set(args) => set::run(&client, args, printer).await,
            QuotaAction::List(list) => view::list(&client, list, printer).await,
            QuotaAction::Show {
                name,
                tenant: Some(tenant),
                ..
            } => tenant::show(&client, name, tenant, printer).await,
            QuotaAction::Show { name, tenants, .. } => {
                view::show(&client, name, tenants, printer).await
            }
            QuotaAction::Delete { name } => {
                for_each(name, printer.format, async |name| {
                    let deleted = client.delete_quota(name).await;
                    deleted.map_err(|error| CommandError::for_item("quota", name, error))?;
                    let response = serde_json::json!({ "deleted": name });
                    printer.show_next(&response, |_| format!("{name} deleted\n"))
                })
                .await
            }
            QuotaAction::Assign(args) => assign::run(&client, args, printer).await,
            QuotaAction::Credit(args) => credit::run(&client, args, printer).await,
            QuotaAction::Reset(args) => reset::run(&client, args, printer).await,
            QuotaAction::Take(args) => take::take(&client, args, printer).await,
            QuotaAction::Charge(args) => take::charge(&client, args, printer).await,
        }
    })
}
