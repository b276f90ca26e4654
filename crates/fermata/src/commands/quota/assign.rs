//! `fermata quota assign`: gives tenants a plan or a billing day.

use clap::ArgGroup;
use fermata_api::named_quotas::{PlanAssignment, TenantUsage};
use fermata_api::quota_controls::LimitOverride;
use fermata_client::{Client, ClientError};
use serde::Serialize;

use super::overrides::subject;
use super::warnings;
use crate::commands::batch::for_each;
use crate::commands::pagination::quoted;
use crate::config::arguments::{id, key, number};
use crate::config::definitions::Assigned;
use crate::config::quota_rate::format_rate_name;
use crate::error::CommandError;
use crate::output::printer::Printer;

#[derive(Debug, clap::Args)]
#[command(
    group = ArgGroup::new("change").required(true).multiple(true).args(["plan", "starts_on", "no_plan"]),
    override_usage = "fermata quota assign [OPTIONS] <--plan <PLAN>|--starts-on <DAY>|--no-plan> <NAME> <TENANT>...",
    after_help = "\
The change applies at once, also to queued jobs, and keeps what the tenant has used. --plan and
--no-plan keep the tenant's billing day, and --starts-on keeps its plan. An override takes
precedence over a plan, so the command warns about each one.

Examples:
  fermata quota set openai --plan gold --tenant-rate 600/1m --weight 3
  fermata quota assign openai acme --plan gold
  fermata quota assign openai acme --starts-on 17
  fermata quota assign openai acme --no-plan"
)]
pub(super) struct AssignArgs {
    /// Quota name
    #[arg(value_parser = key)]
    name: String,
    /// Tenant names
    #[arg(required = true, value_parser = key)]
    tenant: Vec<String>,
    /// A plan of the quota
    #[arg(long, value_parser = id)]
    plan: Option<String>,
    /// Billing day: the tenant's months begin on this day, or on the last day of a shorter month
    #[arg(long, value_name = "DAY", value_parser = number(1..=31_u8))]
    starts_on: Option<u8>,
    /// Return to the limits of tenants without a plan
    #[arg(long, conflicts_with = "plan")]
    no_plan: bool,
    /// Remove the plan or billing day that the flags do not mention
    #[arg(long)]
    replace: bool,
}

#[derive(Serialize)]
struct Report<'a> {
    quota: &'a str,
    tenant: &'a str,
    plan: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    starts_on: Option<u8>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    overrides: Vec<LimitOverride>,
}

pub(super) async fn run(
    client: &Client,
    args: &AssignArgs,
    printer: Printer,
) -> Result<(), CommandError> {
    let quota = &args.name;
    let wanted = Assigned {
        plan: args.plan.clone(),
        starts_on: args.starts_on,
    };
    for_each(&args.tenant, printer.format, async |tenant| {
        let assigned = if args.replace {
            replace(client, quota, tenant, &wanted).await
        } else {
            let mut request = request(&wanted);
            request.no_plan = args.no_plan;
            client.assign_tenant(quota, tenant, &request).await
        };
        let usage = assigned.map_err(|error| CommandError::for_item("tenant", tenant, error))?;
        warnings::print(&usage.warnings, printer.format);
        for rate in usage.overrides.iter().flat_map(|limit| &limit.rate) {
            let (quota, tenant, rate) = (quoted(quota), quoted(tenant), format_rate_name(rate));
            let command = format!("fermata override clear {quota} --tenant {tenant} --rate {rate}");
            printer.aside(&format!("To follow the plan, run `{command}`\n"));
        }
        let report = Report {
            quota,
            tenant,
            plan: usage.plan,
            starts_on: usage.starts_on,
            overrides: usage.overrides,
        };
        printer.show_next(&report, |_| summary(&report))
    })
    .await
}

/// Leaves the tenant with exactly what is `wanted`.
pub(crate) async fn replace(
    client: &Client,
    quota: &str,
    tenant: &str,
    wanted: &Assigned,
) -> Result<TenantUsage, ClientError> {
    if wanted.is_empty() {
        return client.unassign_tenant(quota, tenant).await;
    }
    let mut request = request(wanted);
    request.replace = true;
    client.assign_tenant(quota, tenant, &request).await
}

fn request(wanted: &Assigned) -> PlanAssignment {
    let mut request = PlanAssignment::default();
    request.plan = wanted.plan.clone().unwrap_or_default();
    request.starts_on = wanted.starts_on;
    request
}

fn summary(report: &Report) -> String {
    let assigned = match (&report.plan, report.starts_on) {
        (Some(plan), Some(day)) => format!("plan {plan} and billing day {day}"),
        (Some(plan), None) => format!("plan {plan}"),
        (None, Some(day)) => format!("no plan, and billing day {day}"),
        (None, None) => "no plan, and no billing day of its own".to_owned(),
    };
    let subject = subject(report.quota, Some(report.tenant));
    format!("{subject} has {assigned}\n")
}
