//! `fermata serve`: runs a cluster node.

use std::path::PathBuf;

use crate::config::settings::{PartialSettings, Settings};
use crate::error::CommandError;
use crate::output::printer::{Format, Printer, print};
use crate::process::node;

#[derive(Debug, clap::Args)]
#[command(after_help = "\
Each setting can be a flag (--peer-listen), an environment variable (FERMATA_PEER_LISTEN) or a key
in the configuration file (peer_listen), in that order of precedence. Without --bootstrap or --join,
the node rejoins the cluster recorded in its data directory.

On SIGTERM or SIGINT, the node transfers leadership, finishes open requests and exits. A second
signal makes it exit immediately, without losing acknowledged writes.

Each client connection uses a file descriptor. The node raises its open file limit to the hard limit
(`ulimit -Hn`, or LimitNOFILE in systemd) and reserves 512 for its log and peers. It serves up to
20,000 connections; further ones wait. It does not start with a limit below 1,024.

Examples:
  fermata serve --id 1 --data /var/lib/fermata --bootstrap
  fermata serve --id 2 --data n2 --listen 127.0.0.1:7410 --peer-listen 127.0.0.1:7411 \\
      --join 127.0.0.1:7401
  fermata serve --config /etc/fermata.toml --check")]
pub(crate) struct ServeArgs {
    /// TOML configuration file
    #[arg(long, env = "FERMATA_CONFIG", value_name = "FILE")]
    config: Option<PathBuf>,
    /// Print the effective settings as a configuration file and exit
    #[arg(long)]
    check: bool,
    #[command(flatten)]
    given: PartialSettings,
}

pub(crate) fn run(args: ServeArgs, printer: Printer) -> Result<(), CommandError> {
    let in_file = args
        .config
        .as_deref()
        .map(PartialSettings::read)
        .transpose()?;
    let settings = args.given.or(in_file.unwrap_or_default()).settings()?;
    let _log = settings.log().start()?;
    if args.check {
        settings.time_zone.log_warning();
        return show(&settings, printer);
    }
    node::run(&settings, |_, mut ending| async move {
        // A dropped sender also means shutdown.
        let _ = ending.wait_for(|is_stopping| *is_stopping).await;
        Ok(())
    })
}

fn show(settings: &Settings, printer: Printer) -> Result<(), CommandError> {
    match printer.format {
        Format::Json => printer.show(settings, |_| String::new()),
        Format::Text => {
            let text = toml::to_string(settings)
                .map_err(|error| CommandError::Output(std::io::Error::other(error)))?;
            print(&text)
        }
    }
}
