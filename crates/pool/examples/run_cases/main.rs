//! Replays case files and reports mismatches.
//!
//! `cargo run -q -p fermata-pool --example run_cases -- [--format N] FILE…` prints a line per file,
//! any expected and actual values that differ, and `N passed, N failed`. It fails if any case does.
//!
//! The default format is 1. A case that does not apply to the format is skipped.

mod scenario;

use fermata_pool::format::{FORMAT_FIRST, FORMAT_LATEST};
use std::process::ExitCode;

fn main() -> ExitCode {
    let (format, files) = match parse_arguments(std::env::args().skip(1)) {
        Ok(arguments) => arguments,
        Err(error) => {
            eprintln!("error: {error}\nusage: run_cases [--format N] FILE…");
            return ExitCode::from(2);
        }
    };
    let (mut passed, mut failed) = (0, 0);
    for file in files {
        match run(&file, format) {
            Ok(None) => println!("skipped {file} (does not apply to format {format})"),
            Ok(Some(entries)) => {
                passed += 1;
                println!("ok      {file} ({entries} entries)");
            }
            Err(differences) => {
                failed += 1;
                println!("FAILED  {file}");
                for difference in differences {
                    println!("        {difference}");
                }
            }
        }
    }
    println!("{passed} passed, {failed} failed");
    if failed == 0 {
        ExitCode::SUCCESS
    } else {
        ExitCode::FAILURE
    }
}

/// Returns the format and the files.
fn parse_arguments(
    mut arguments: impl Iterator<Item = String>,
) -> Result<(u32, Vec<String>), String> {
    let (mut format, mut files) = (FORMAT_FIRST, Vec::new());
    while let Some(argument) = arguments.next() {
        if argument == "--format" {
            format = parse_format(&arguments.next().ok_or("--format needs a value")?)?;
        } else if let Some(value) = argument.strip_prefix("--format=") {
            format = parse_format(value)?;
        } else if argument.starts_with("--") {
            return Err(format!("unknown option {argument}"));
        } else {
            files.push(argument);
        }
    }
    if files.is_empty() {
        return Err("no case files given".to_owned());
    }
    Ok((format, files))
}

fn parse_format(value: &str) -> Result<u32, String> {
    match value.parse() {
        Ok(format @ FORMAT_FIRST..=FORMAT_LATEST) => Ok(format),
        _ => Err(format!(
            "invalid --format: got {value:?}, expected {FORMAT_FIRST} to {FORMAT_LATEST}"
        )),
    }
}

/// Replays one file. Returns the number of entries, or `None` if the format does not apply.
fn run(file: &str, format: u32) -> Result<Option<usize>, Vec<String>> {
    let text = std::fs::read_to_string(file).map_err(|error| vec![error.to_string()])?;
    let case = serde_json::from_str(&text).map_err(|error| vec![error.to_string()])?;
    let formats = scenario::formats(&case).map_err(|error| vec![error])?;
    if !formats.contains(&format) {
        return Ok(None);
    }
    scenario::replay(&case, format).map(|log| Some(log.len()))
}
