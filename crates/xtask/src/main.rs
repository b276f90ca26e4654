//! `cargo xtask`: the repository's checks. `docs/development/testing.md` is the manual.

mod faults;
mod field;
mod fix;
mod tidy;
mod verify;

use std::env;
use std::path::{Path, PathBuf};
use std::process::{Command, ExitCode};

const USAGE: &str = "\
usage: cargo xtask COMMAND

  verify                  Run the quick tests
  verify --changed [REV]  Run what the changes since REV can affect (default: upstream, or HEAD)
  verify --standard       Run every group that needs only Rust
  verify --full           Run every group
  verify --only GROUP...  Run the named groups
  verify NAME...          Run the tests whose names contain a NAME; a tier or --only may follow
  verify --list           List the groups
  fix                     Apply rustfmt and clippy's automatic fixes
  tidy [DIRECTORY]        Check imports, layout, sizes, links and test rules
  faults [NAME...]        Check that tests catch the planted faults (all, or by substring)
  faults --sample         The same for today's sample, as CI does
  faults --list           List the planted faults";

fn main() -> ExitCode {
    let arguments: Vec<String> = env::args().skip(1).collect();
    let arguments: Vec<&str> = arguments.iter().map(String::as_str).collect();
    let passed = match arguments[..] {
        ["--help" | "-h"] | [_, "--help" | "-h"] => {
            println!("{USAGE}");
            true
        }
        ["verify", "--list"] => {
            verify::Group::ALL.iter().for_each(|group| group.print());
            true
        }
        ["verify", ref options @ ..] => match verify::Selection::parse(options) {
            Ok(selection) => verify::run(&root(), &selection),
            Err(error) => {
                eprintln!("error: {error}");
                return ExitCode::from(2);
            }
        },
        ["fix"] => fix::run(&root()),
        ["tidy"] => tidy::run(&root()),
        ["tidy", directory] => tidy::run(Path::new(directory)),
        ["faults", "--list"] => faults::list(&root()),
        ["faults", "--sample"] => faults::run_sample(&root()),
        ["faults", ref filters @ ..] => faults::run(&root(), filters),
        _ => {
            eprintln!("{USAGE}");
            return ExitCode::from(2);
        }
    };
    if passed {
        ExitCode::SUCCESS
    } else {
        ExitCode::FAILURE
    }
}

/// The workspace root.
fn root() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../..")
}

/// A cargo command in `root`. Color is off because some of the output is parsed.
fn cargo(root: &Path, arguments: &[&str]) -> Command {
    let mut command = Command::new(env::var_os("CARGO").unwrap_or_else(|| "cargo".into()));
    command
        .current_dir(root)
        .args(arguments)
        .env("CARGO_TERM_COLOR", "never");
    for (name, _) in env::vars_os() {
        if name.to_str().is_some_and(is_package_variable) {
            command.env_remove(name);
        }
    }
    command
}

/// `cargo run` sets these for xtask. A nested cargo that inherits them rebuilds `ring`.
fn is_package_variable(name: &str) -> bool {
    name.starts_with("CARGO_PKG_") || name.starts_with("CARGO_MANIFEST_")
}
