//! `fermata restore` and `fermata recover`: start a new cluster from a backup or a surviving node.

use std::fmt::Write as _;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use fermata_api::time::Timestamp;
use fermata_server::member::ReplicaError;
use fermata_server::member::backup::{self, FIRST_INDEX_MAX, Rebuilt};
use serde_json::json;

use crate::config::arguments::number;
use crate::error::CommandError;
use crate::output::printer::Printer;
use crate::output::table::{cell, fields};
use crate::process::panics;
use crate::process::runtime::block_on;

#[derive(Debug, clap::Args)]
#[command(after_help = "\
Prepares the first node of a new cluster. Stop all old nodes, and run this once, as the user that
runs the node. Then start the node as usual, and the others with empty data directories.

Changes after the backup are lost, and jobs that ran since then run again. A damaged backup or a
directory that is not empty changes nothing (exit code 2). If the command is interrupted, repeat it.

Example:
  fermata restore fermata.backup --data /var/lib/fermata")]
pub(crate) struct RestoreArgs {
    /// File written by `fermata backup`
    #[arg(value_name = "FILE")]
    file: PathBuf,
    /// Data directory of the new node; must be empty or missing
    #[arg(long, env = "FERMATA_DATA", value_name = "DIR")]
    data: PathBuf,
    /// Id of the new node
    #[arg(long, env = "FERMATA_ID", value_name = "NUMBER", default_value_t = 1)]
    id: u64,
    #[command(flatten)]
    fencing: FencingArgs,
}

#[derive(Debug, clap::Args)]
#[command(after_help = "\
Use this only if a majority of the disks is lost or damaged for good. Stop all remaining nodes, and
run it on the one with the newest log (see `fermata inspect`), as the user that runs the node. Then
start that node as usual, and the others with empty data directories. If the old majority ever
returns, both clusters start jobs, and together they exceed your limits.

Writes that had not reached this node are lost. If its log is damaged, so is all that follows a
lost entry, and the damaged files are kept. The command needs free space for a second copy of the
directory. If it is interrupted, repeat it.

Example:
  fermata recover /var/lib/fermata --accept-data-loss")]
pub(crate) struct RecoverArgs {
    /// Data directory of the stopped node
    #[arg(value_name = "DIR")]
    data: PathBuf,
    /// Confirm that acknowledged writes may be lost
    #[arg(long)]
    accept_data_loss: bool,
    #[command(flatten)]
    fencing: FencingArgs,
}

#[derive(Debug, clap::Args)]
struct FencingArgs {
    /// Issue only start indexes above this one; needed only if a clock is or was wrong
    #[arg(long, value_name = "INDEX", value_parser = number(0..=FIRST_INDEX_MAX))]
    after_index: Option<u64>,
}

pub(crate) fn restore(args: &RestoreArgs, printer: Printer) -> Result<(), CommandError> {
    ensure_owner(&args.data)?;
    let restoring = Box::pin(backup::restore(
        &args.file,
        &args.data,
        args.id,
        args.fencing.after_index,
    ));
    let rebuilt = block_on(async { restoring.await.map_err(CommandError::replica) })?;
    report(&rebuilt, &args.data, None, printer)
}

pub(crate) fn recover(args: &RecoverArgs, printer: Printer) -> Result<(), CommandError> {
    if !args.accept_data_loss {
        return Err(CommandError::Missing {
            name: "--accept-data-loss",
            needed: "this node leaves its cluster for good, writes that had not reached it are \
                     lost, and jobs may run twice",
        });
    }
    ensure_owner(&args.data)?;
    let refused = |error| {
        let why = match error {
            ReplicaError::NothingThere { .. } => "it contains no node data",
            ReplicaError::InUse { .. } => "its node is running",
            other => return CommandError::replica(other),
        };
        CommandError::Setting {
            name: "DIR",
            given: args.data.display().to_string(),
            allowed: format!("expected the data directory of a stopped node, but {why}"),
        }
    };
    panics::report_as_damage(&args.data, None, printer.format);
    let recovering = Box::pin(backup::recover(&args.data, args.fencing.after_index));
    let rebuilt = block_on(async { recovering.await.map_err(refused) })?;
    let caveat = "The last requests that reached this node took effect, even if they timed out.";
    report(&rebuilt, &args.data, Some(caveat), printer)
}

/// Keeps root from creating files that the node's user could not open.
fn ensure_owner(data: &Path) -> Result<(), CommandError> {
    match data.metadata().map(|it| it.uid()) {
        Ok(owner @ 1..) if rustix::process::geteuid().is_root() => {
            let data = data.display();
            let message = format!("{data} belongs to user {owner}: run this as that user");
            Err(CommandError::Usage(message))
        }
        _ => Ok(()),
    }
}

fn report(
    rebuilt: &Rebuilt,
    data: &Path,
    caveat: Option<&str>,
    printer: Printer,
) -> Result<(), CommandError> {
    let Rebuilt {
        owner,
        index,
        state,
        ..
    } = rebuilt;
    let (node, jobs) = (owner.node, state.jobs);
    let [cluster, old_cluster] =
        [owner.cluster, rebuilt.old_cluster].map(|id| format!("{id:032x}"));
    let at = Timestamp::from_unix_ms(rebuilt.state_at_us / 1_000);
    let waiting = jobs.delayed + jobs.queued + jobs.starting;
    let mut warnings = vec![
        format!("Jobs, results and edits after {at} are lost."),
        format!("Waiting jobs ({waiting}) that have run since then will run and be counted again."),
        format!(
            "Active jobs ({}) will count as lost, and may run again.",
            jobs.active
        ),
        "Starts since then are no longer counted, so rates and budgets can be exceeded.".to_owned(),
        "Jobs started since then hold no slot, but can run until their leases expire.".to_owned(),
        "API keys revoked since then are valid again.".to_owned(),
    ];
    warnings.extend(caveat.map(str::to_owned));
    let last_index = state.applied.map(|id| id.index);
    let dropped = rebuilt.dropped_log_bytes.map(|bytes| {
        let kept = rebuilt.damaged_files(data).display().to_string();
        let warning = format!(
            "The log is damaged, and {bytes} bytes of it were dropped. All entries up to {} were kept. \
             The damaged files are kept in {kept}.",
            last_index.unwrap_or(0)
        );
        warnings.insert(0, warning);
        json!({"bytes": bytes, "kept_in": kept})
    });
    let summary = json!({
        "cluster_id": cluster,
        "node": node,
        "index": index,
        "source": {
            "cluster_id": old_cluster,
            "index": last_index,
            "at": at,
            "digest": format!("{:016x}", state.digest),
        },
        "dropped_log": dropped,
        "jobs": {"waiting": waiting, "active": jobs.active, "finished": jobs.finished},
        "events": state.events,
        "windows": state.windows,
        "overrides": state.overrides,
        "warnings": warnings,
    });
    printer.show(&summary, |printer| {
        let mut text = format!(
            "{} is now node {node} of the new cluster {cluster}.\n\n",
            data.display()
        );
        let counts = format!(
            "{waiting} waiting, {} active, {} finished",
            jobs.active, jobs.finished
        );
        text += &fields(
            printer,
            [
                ("source", cell(format!("cluster {old_cluster} at {at}"))),
                ("jobs", cell(counts)),
                ("events", cell(state.events)),
                ("windows", cell(state.windows)),
                ("overrides", cell(state.overrides)),
                ("start indexes", cell(format!("above {index}"))),
            ]
            .map(|(name, cell)| (name, Some(cell))),
        );
        text += "\nWhat may be lost or counted again:\n";
        for warning in &warnings {
            let _ = writeln!(text, "  - {warning}");
        }
        text + "\nStart this node, then the others with empty data directories.\n"
    })
}
