//! `fermata serve`: runs a cluster node.

use std::path::PathBuf;

use crate::config::secrets::key_variable;
use crate::config::settings::{BOOTSTRAP_KEY_VARIABLE, BootstrapKey, PartialSettings, Settings};
use crate::error::CommandError;
use crate::output::printer::{Format, Printer, print};
use crate::process::node::{self, Hangup};

#[derive(Debug, clap::Args)]
#[command(after_help = "\
Each setting can be a flag (--peer-listen), an environment variable (FERMATA_PEER_LISTEN) or a key
in the configuration file (peer_listen), in that order of precedence. Without --bootstrap or --join,
the node rejoins the cluster recorded in its data directory.

To listen beyond loopback, a node needs a bootstrap key and peer TLS, or else --insecure.
`fermata certs` creates the certificates.

On SIGTERM or SIGINT, the node transfers leadership, finishes open requests, saves its recovery
state and exits. A second signal makes it exit immediately, without losing acknowledged writes.
SIGHUP reloads the certificates; other settings need a restart.

Each client connection uses a file descriptor. The node raises its open file limit to the hard limit
(`ulimit -Hn`, or LimitNOFILE in systemd) and reserves 512 for its log and peers. It serves up to
20,000 connections. Beyond that, probes are served, 32 connections wait and the others get 503. It
does not start with a limit below 1,024.

Examples:
  fermata serve --id 1 --data /var/lib/fermata --bootstrap
  fermata serve --id 2 --data n2 --listen 127.0.0.1:7410 --peer-listen 127.0.0.1:7411 \\
      --join 127.0.0.1:7401
  fermata serve --config /etc/fermata.toml --check")]
pub(crate) struct ServeArgs {
    /// TOML configuration file
    #[arg(long, env = "FERMATA_CONFIG", value_name = "FILE")]
    config: Option<PathBuf>,
    /// Validate the settings, keys and certificates, print the settings without secrets and exit
    #[arg(long)]
    check: bool,
    #[command(flatten)]
    given: Box<PartialSettings>,
}

pub(crate) fn run(args: ServeArgs, printer: Printer) -> Result<(), CommandError> {
    let mut given = *args.given;
    given.bootstrap_key = key_variable(BOOTSTRAP_KEY_VARIABLE)?.map(BootstrapKey);
    let in_file = args
        .config
        .as_deref()
        .map(PartialSettings::read)
        .transpose()?;
    let settings = given.or(in_file.unwrap_or_default()).settings()?;
    let _log = settings.log().start_for_node()?;
    if args.check {
        settings.log_warnings();
        return show(&settings, printer);
    }
    node::run(&settings, Hangup::Reload, |_, mut ending| async move {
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
