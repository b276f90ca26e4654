//! Measures what the history of jobs and of usage costs.
//!
//! Run `scripts/bench/pool history`. It fails if a filtered page slows down too much as jobs are
//! retained.

mod driver;
mod pages;
mod recording;

use std::process::ExitCode;

fn main() -> ExitCode {
    recording::compare();
    match pages::compare() {
        true => ExitCode::SUCCESS,
        false => ExitCode::FAILURE,
    }
}
