//! `fermata backup`: saves the cluster's state to a file.

use std::fs::File;
use std::io::Write;
use std::path::{Path, PathBuf};

use fermata_api::time::Timestamp;
use fermata_client::Client;
use fermata_server::member::ReplicaError;
use fermata_server::member::backup::{Header, Verifier};
use fermata_supervisor::ShutdownSignals;
use serde_json::json;

use crate::config::remote::RemoteArgs;
use crate::error::CommandError;
use crate::output::printer::Printer;
use crate::process::runtime::block_on;

#[derive(Debug, clap::Args)]
#[command(after_help = "\
The backup holds every write that was acknowledged before the command started. The cluster keeps
serving meanwhile. It needs a quorum, and an admin key if authentication is on.

FILE is replaced only once the whole backup is verified and on disk. It gets mode 0600, because it
contains job parameters and the headers of start actions.

Example:
  fermata backup /var/backups/fermata-$(date +%F).backup")]
pub(crate) struct BackupArgs {
    /// File to write
    #[arg(value_name = "FILE")]
    file: PathBuf,
    #[command(flatten)]
    remote: RemoteArgs,
}

pub(crate) fn run(args: &BackupArgs, printer: Printer) -> Result<(), CommandError> {
    let client = args.remote.client()?;
    let name = args.file.display().to_string();
    // The final rename would replace a device, a pipe or a link to one.
    if name == "-" || args.file.symlink_metadata().is_ok_and(|it| !it.is_file()) {
        return Err(CommandError::Setting {
            name: "FILE",
            given: name,
            allowed: "expected a regular file or a new path".to_owned(),
        });
    }
    let header = block_on(async {
        let mut signals = ShutdownSignals::new()?;
        // Cancelling the download deletes its temporary file.
        tokio::select! {
            saved = Box::pin(save(&client, &args.file)) => saved,
            _ = signals.next() => Err(CommandError::Failed("the backup was interrupted".into())),
        }
    })?;
    let cluster = format!("{:032x}", header.cluster);
    let taken_at = Timestamp::from_unix_ms(header.taken_at_us / 1_000);
    let (index, bytes) = (header.last.index, header.file_bytes());
    let summary = json!({
        "file": name, "bytes": bytes, "cluster_id": cluster, "index": index, "taken_at": taken_at,
    });
    printer.show(&summary, |_| {
        format!("Saved {name} ({bytes} bytes): cluster {cluster} at entry {index}, {taken_at}\n")
    })
}

async fn save(client: &Client, path: &Path) -> Result<Header, CommandError> {
    let unwritable = |source| CommandError::Unwritable {
        path: path.to_owned(),
        source,
    };
    let damaged = |error| CommandError::replica(ReplicaError::Format(error));
    let directory = path.parent().filter(|it| !it.as_os_str().is_empty());
    let directory = directory.unwrap_or(Path::new("."));
    // Created with mode 0600.
    let mut file = tempfile::Builder::new()
        .prefix(".fermata-backup-")
        .tempfile_in(directory)
        .map_err(unwritable)?;
    let mut download = client.backup().await?;
    let mut verifier = Verifier::default();
    while let Some(piece) = download.chunk().await? {
        verifier.push(&piece).map_err(damaged)?;
        file.write_all(&piece).map_err(unwritable)?;
    }
    let header = verifier.finish().map_err(damaged)?;
    file.as_file().sync_all().map_err(unwritable)?;
    file.persist(path).map_err(|it| unwritable(it.error))?;
    File::open(directory)
        .and_then(|it| it.sync_all())
        .map_err(unwritable)?;
    Ok(header)
}
