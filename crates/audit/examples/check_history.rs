//! Checks the history on standard input, for tests in other languages. Exits with 1 after a violation.

use std::error::Error;
use std::io::{Write, stdin, stdout};
use std::process::ExitCode;

use fermata_audit::{History, check};

fn main() -> Result<ExitCode, Box<dyn Error>> {
    let mut history = History::default();
    history.read(stdin().lock())?;
    let report = check(&history);
    writeln!(stdout(), "{report}")?;
    Ok(ExitCode::from(u8::from(!report.holds())))
}
