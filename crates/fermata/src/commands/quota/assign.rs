//! `fermata quota assign`: gives tenants a plan.

use fermata_client::Client;

use super::overrides::subject;
use crate::commands::batch::for_each;
use crate::config::arguments::{id, key};
use crate::error::CommandError;
use crate::output::printer::Printer;

#[derive(Debug, clap::Args)]
#[command(after_help = "\
The change applies at once, also to queued jobs, and keeps what the tenant has used.

Examples:
  fermata quota set openai --plan gold --tenant-rate 600/1m --weight 3
  fermata quota assign openai acme --plan gold
  fermata quota assign openai acme --no-plan")]
pub(super) struct AssignArgs {
    /// Quota name
    #[arg(value_parser = key)]
    name: String,
    /// Tenant names
    #[arg(required = true, value_parser = key)]
    tenant: Vec<String>,
    /// A plan of the quota
    #[arg(long, value_parser = id, required_unless_present = "no_plan")]
    plan: Option<String>,
    /// Return to the limits of tenants without a plan
    #[arg(long, conflicts_with = "plan")]
    no_plan: bool,
}

pub(super) async fn run(
    client: &Client,
    args: &AssignArgs,
    printer: Printer,
) -> Result<(), CommandError> {
    let (quota, plan) = (&args.name, args.plan.as_deref());
    for_each(&args.tenant, printer.format, async |tenant| {
        let assigned = client.assign_plan(quota, tenant, plan).await;
        assigned.map_err(|error| CommandError::for_item("tenant", tenant, error))?;
        let response = serde_json::json!({ "quota": quota, "tenant": tenant, "plan": plan });
        let plan = plan.map_or("no plan".to_owned(), |plan| format!("plan {plan}"));
        printer.show_next(&response, |_| {
            format!("{} has {plan}\n", subject(quota, Some(tenant)))
        })
    })
    .await
}
