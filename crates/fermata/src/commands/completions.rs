//! `fermata completions`: generates shell completion scripts.

use clap_complete::Shell;

use crate::error::CommandError;
use crate::output::printer::print;

#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  fermata completions bash > ~/.local/share/bash-completion/completions/fermata
  fermata completions fish > ~/.config/fish/completions/fermata.fish")]
pub(crate) struct CompletionsArgs {
    /// Shell to generate completions for
    #[arg(value_enum)]
    shell: Shell,
}

pub(crate) fn run(args: &CompletionsArgs, mut cli: clap::Command) -> Result<(), CommandError> {
    let mut script = Vec::new();
    clap_complete::generate(args.shell, &mut cli, "fermata", &mut script);
    print(&String::from_utf8_lossy(&script))
}
