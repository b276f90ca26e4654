//! `fermata stats`: shows the cluster's job counters.

use clap::Subcommand;

use crate::config::remote::RemoteArgs;
use crate::error::CommandError;
use crate::output::printer::Printer;
use crate::output::table::json_fields;
use crate::process::runtime::block_on;

#[derive(Debug, clap::Args)]
pub(crate) struct StatsArgs {
    #[command(flatten)]
    remote: RemoteArgs,
    #[command(subcommand)]
    action: Option<StatsAction>,
}

#[derive(Debug, Subcommand)]
enum StatsAction {
    /// Show current jobs by state, and totals such as starts and refunds since the last reset (the default)
    #[command(visible_alias = "get")]
    Show,
    /// Set the totals to zero; limits and rate windows are not affected
    Reset,
}

pub(crate) fn run(args: &StatsArgs, printer: Printer) -> Result<(), CommandError> {
    let client = args.remote.client()?;
    block_on(async {
        if let Some(StatsAction::Reset) = args.action {
            client.reset_stats().await?;
            let response = serde_json::json!({ "reset": "stats" });
            return printer.show(&response, |_| "stats reset\n".to_owned());
        }
        let stats = client.statistics().await?;
        printer.show(&stats, |printer| json_fields(printer, &stats))
    })
}
