//! `fermata job logs`: prints a job's history and the tail of its output.

use fermata_api::jobs::Wait;
use fermata_client::Client;
use serde_json::json;

use super::view;
use super::watch::{WaitTimeout, wait};
use crate::config::arguments::id;
use crate::error::CommandError;
use crate::output::printer::Printer;
use crate::text::printable;

#[derive(Debug, clap::Args)]
#[command(after_help = "\
The job's history goes to stderr and its output to stdout. A worker reports the last 4 KiB of output
when the command ends; there is no live output.",
    mut_arg("timeout", |timeout| timeout.requires("follow")))]
pub(super) struct LogsArgs {
    /// Job id
    #[arg(value_parser = id)]
    id: String,
    /// Wait for the job to finish first
    #[arg(short, long)]
    follow: bool,
    #[command(flatten)]
    wait_timeout: WaitTimeout,
}

pub(super) async fn run(
    client: &Client,
    args: &LogsArgs,
    printer: Printer,
) -> Result<(), CommandError> {
    let mut job = client.get_job(&args.id).await?;
    if args.follow {
        wait(client, &mut job, Wait::End, args.wait_timeout).await?;
    }
    printer.aside(&view::history(&job, Printer::errors(printer.format)));
    if !job.state.is_final() {
        printer.aside("The job has not finished; --follow waits for its output.\n");
    }
    let logs = json!({
        "id": job.id, "state": job.state, "meta": job.meta, "description": job.description
    });
    printer.show(&logs, |_| {
        let lines = job.description.as_deref().unwrap_or_default().lines();
        lines
            .map(|line| printable(line).into_owned() + "\n")
            .collect()
    })
}
