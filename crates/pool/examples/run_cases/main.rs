//! Replays case files and reports mismatches.
//!
//! `cargo run -q -p fermata-pool --example run_cases -- [--format N] [--differences FILE] FILE…` prints a
//! line per file, any expected and actual values that differ, and `N passed, N failed`. It fails if any case does.
//!
//! The default format is 1, and `newest` names the newest. A case that does not apply to the format is skipped.
//! The differences are lines of a case's name, a tab and the rule that has changed its result. Such a case must differ.

mod scenario;

use fermata_pool::format::{FORMAT_FIRST, FORMAT_LATEST};
use std::collections::BTreeMap;
use std::path::Path;
use std::process::ExitCode;

#[derive(Default)]
struct Arguments {
    format: Option<u32>,
    /// The rule that changes each case, by the name of its file without the extension.
    differences: BTreeMap<String, String>,
    files: Vec<String>,
}

fn main() -> ExitCode {
    let arguments = match parse_arguments(std::env::args().skip(1)) {
        Ok(arguments) => arguments,
        Err(error) => {
            eprintln!("error: {error}\nusage: run_cases [--format N] [--differences FILE] FILE…");
            return ExitCode::from(2);
        }
    };
    let format = arguments.format.unwrap_or(FORMAT_FIRST);
    let (mut passed, mut failed) = (0, 0);
    for file in &arguments.files {
        let name = Path::new(file).file_stem().unwrap_or_default();
        let rule = arguments.differences.get(&*name.to_string_lossy());
        match (run(file, format), rule) {
            (Ok(None), _) => println!("skipped {file} (does not apply to format {format})"),
            (Ok(Some(entries)), None) => {
                passed += 1;
                println!("ok      {file} ({entries} entries)");
            }
            (Ok(Some(_)), Some(rule)) => {
                failed += 1;
                println!("FAILED  {file} is listed as changed by {rule}, but is not");
            }
            (Err(_), Some(rule)) => {
                passed += 1;
                println!("differs {file} ({rule})");
            }
            (Err(differences), None) => {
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

fn parse_arguments(mut given: impl Iterator<Item = String>) -> Result<Arguments, String> {
    let mut arguments = Arguments::default();
    while let Some(argument) = given.next() {
        let mut value = || given.next().ok_or(format!("{argument} needs a value"));
        if argument == "--format" {
            arguments.format = Some(parse_format(&value()?)?);
        } else if let Some(value) = argument.strip_prefix("--format=") {
            arguments.format = Some(parse_format(value)?);
        } else if argument == "--differences" {
            arguments.differences = read_differences(&value()?)?;
        } else if argument.starts_with("--") {
            return Err(format!("unknown option {argument}"));
        } else {
            arguments.files.push(argument);
        }
    }
    if arguments.files.is_empty() {
        return Err("no case files given".to_owned());
    }
    Ok(arguments)
}

fn parse_format(value: &str) -> Result<u32, String> {
    match value.parse() {
        Ok(format @ FORMAT_FIRST..=FORMAT_LATEST) => Ok(format),
        _ if value == "newest" => Ok(FORMAT_LATEST),
        _ => Err(format!(
            "invalid --format: got {value:?}, expected {FORMAT_FIRST} to {FORMAT_LATEST} or newest"
        )),
    }
}

fn read_differences(path: &str) -> Result<BTreeMap<String, String>, String> {
    let text = std::fs::read_to_string(path).map_err(|error| format!("{path}: {error}"))?;
    let lines = text
        .lines()
        .filter(|line| !line.is_empty() && !line.starts_with('#'));
    let entries = lines.map(|line| match line.split_once('\t') {
        Some((name, rule)) => Ok((name.to_owned(), rule.to_owned())),
        None => Err(format!(
            "{path}: expected a name, a tab and a rule, got {line:?}"
        )),
    });
    entries.collect()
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
