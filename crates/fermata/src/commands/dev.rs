//! `fermata dev`: runs a single node and a worker for local development.

use std::ffi::OsString;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::pin::pin;
use std::time::Duration;

use fermata_api::servers::ServerDefinition;
use fermata_client::worker::WorkerOptions;
use fermata_supervisor::{Spawner, Watchdog};
use tempfile::TempDir;
use tokio::sync::watch;

use super::worker;
use super::worker::execution::Execution;
use crate::config::remote::{RemoteArgs, URL_DEFAULT};
use crate::config::settings::{LISTEN_DEFAULT, PEER_LISTEN_DEFAULT, PartialSettings};
use crate::error::CommandError;
use crate::output::logging::LogArgs;
use crate::output::printer::{Printer, Tone};
use crate::process::node::{self, Addresses, Hangup};

const WORKER: &str = "dev";
/// Time between SIGTERM and SIGKILL.
const GRACE: Duration = Duration::from_secs(5);

#[derive(Debug, clap::Args)]
#[command(after_help = "\
Without --data, state is stored in a temporary directory that is deleted on exit. Without a command,
each job prints its parameters. The built-in worker leaves an event's jobs to your own worker once
you have started that with `fermata worker --event`.

Examples:
  fermata dev
  fermata dev --data ~/fermata-dev -- sh -c 'sleep 2; echo \"$FERMATA_JOB is done\"'")]
pub(crate) struct DevArgs {
    /// Data directory
    #[arg(long, value_name = "DIR")]
    data: Option<PathBuf>,
    /// Loopback address for client requests; port 0 picks a free port
    #[arg(long, value_name = "IP:PORT", default_value_t = LISTEN_DEFAULT)]
    listen: SocketAddr,
    /// Loopback address for peer traffic; port 0 picks a free port
    #[arg(long, value_name = "IP:PORT", default_value_t = PEER_LISTEN_DEFAULT)]
    peer_listen: SocketAddr,
    /// Time zone for locally aligned rate windows [default: TZ, then /etc/localtime]
    #[arg(long, value_name = "ZONE")]
    time_zone: Option<String>,
    /// Write the node's addresses to this file as JSON once it is ready
    #[arg(long, value_name = "FILE")]
    ready_file: Option<PathBuf>,
    /// Command to run for each job
    #[arg(last = true, value_name = "COMMAND")]
    command: Vec<OsString>,
    #[command(flatten)]
    log: LogArgs,
}

pub(crate) fn run(args: DevArgs, printer: Printer) -> Result<(), CommandError> {
    let _log = args.log.start_for_node()?;
    let (data, temporary) = match args.data {
        Some(data) => (data, None),
        None => temporary_directory()?,
    };
    let given = PartialSettings {
        time_zone: args.time_zone,
        ready_file: args.ready_file,
        ..PartialSettings::single_node(data.clone(), args.listen, args.peer_listen)
    };
    let settings = given.settings()?;
    let mut command = args.command;
    if command.is_empty() {
        command.push("cat".into());
    }
    let execution = Execution {
        worker: WORKER.to_owned(),
        spawner: Spawner::new(command, GRACE, Watchdog::start()?),
        journal: None,
        echo: None,
        fatal_error: watch::Sender::default(),
    };
    let mut worker_id = ServerDefinition::default();
    worker_id.groups = vec!["main".to_owned()];
    node::run(
        &settings,
        Hangup::Stop,
        |addresses, mut ending| async move {
            let client = RemoteArgs::at(addresses.client_url.clone()).client()?;
            printer.show(&addresses, |printer| {
                welcome(&addresses, &data, temporary.is_some(), printer)
            })?;
            let worker = client.worker(WorkerOptions::new(WORKER));
            let handle = worker.handle();
            let mut working = pin!(worker::work(&client, worker, worker_id, execution));
            // The first signal drains the worker. A second stops worker and node immediately.
            let worked = tokio::select! {
                worked = &mut working => worked,
                // A dropped sender also means shutdown.
                _ = ending.wait_for(|is_stopping| *is_stopping) => {
                    handle.drain();
                    working.await
                }
            };
            drop(temporary);
            worked
        },
    )
}

fn temporary_directory() -> Result<(PathBuf, Option<TempDir>), CommandError> {
    let directory = tempfile::Builder::new().prefix("fermata-dev-").tempdir();
    let directory = directory.map_err(CommandError::cannot("create a temporary directory"))?;
    Ok((directory.path().to_owned(), Some(directory)))
}

fn welcome(addresses: &Addresses, data: &Path, is_temporary: bool, printer: Printer) -> String {
    let url = &addresses.client_url;
    let kept = if is_temporary {
        " (deleted on exit)"
    } else {
        ""
    };
    let strong = |text: &str| printer.paint(Tone::Strong, text);
    let with_url = if url == URL_DEFAULT {
        String::new()
    } else {
        format!(" --url {url}")
    };
    format!(
        "\
{title} {url}
data in {data}{kept}; worker `{WORKER}`, group `main`; press Ctrl-C to stop
worker `{WORKER}` runs all jobs, except those of events that a `fermata worker --event` has named
dashboard: {url}/

In another terminal:
  fermata quota set api --max 5 --rate 100/1m{with_url}
  fermata quota take api{with_url}
  fermata job submit --quota api --params '{{\"hello\": \"world\"}}' --wait end{with_url}
  fermata quota show api{with_url}     {more}

",
        title = strong("fermata dev is listening on"),
        data = data.display(),
        more = printer.paint(Tone::Faint, "# see `fermata quota --help`"),
    )
}
