//! The `fermata` binary: cluster node, worker and command-line client.
//!
//! The layers, from the top, are `cli`, `commands`, `process`, `config`, `output`, `error` and
//! `text`. Each imports only from later ones. Scheduling rules are not implemented here: commands
//! send requests and print the responses.

mod cli;
mod commands;
mod config;
mod error;
mod output;
mod process;
mod text;

#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

fn main() -> std::process::ExitCode {
    cli::main()
}
