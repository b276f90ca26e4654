//! `fermata man`: generates manual pages from the command-line definition.

use std::io;
use std::path::{Path, PathBuf};

use clap::builder::Resettable;
use clap_mangen::Man;
use clap_mangen::roff::{Roff, roman};

use crate::error::CommandError;

#[derive(Debug, clap::Args)]
#[command(after_help = "\
Example:
  fermata man ~/.local/share/man/man1")]
pub(crate) struct ManArgs {
    /// Directory for the pages, one per subcommand; created if missing
    #[arg(value_name = "DIR")]
    directory: PathBuf,
}

pub(crate) fn run(args: &ManArgs, cli: clap::Command) -> Result<(), CommandError> {
    let mut cli = cli.disable_help_subcommand(true);
    // Gives subcommands their full names and the global options.
    cli.build();
    std::fs::create_dir_all(&args.directory)
        .and_then(|()| write_pages(&cli, &args.directory))
        .map_err(|source| CommandError::Unwritable {
            path: args.directory.clone(),
            source,
        })
}

fn write_pages(command: &clap::Command, directory: &Path) -> io::Result<()> {
    let man = Man::new(command.clone().after_help(Resettable::Reset))
        .source(concat!("fermata ", env!("CARGO_PKG_VERSION")));
    let mut page = Vec::new();
    man.render(&mut page)?;
    // clap_mangen would reflow the tables and examples into paragraphs.
    if let Some(notes) = command.get_after_help() {
        let mut roff = Roff::new();
        roff.control("SH", ["NOTES"]).control("nf", []);
        for line in notes.to_string().lines() {
            roff.text([roman(line)]);
        }
        roff.control("fi", []).to_writer(&mut page)?;
    }
    std::fs::write(directory.join(man.get_filename()), page)?;
    command
        .get_subcommands()
        .filter(|subcommand| !subcommand.is_hide_set())
        .try_for_each(|subcommand| write_pages(subcommand, directory))
}
