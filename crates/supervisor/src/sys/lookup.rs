//! Checks that a command is executable before a permit or job is spent on it.
//!
//! This is best effort. An invalid binary, or one whose loader is missing, fails only at exec.

use std::env::split_paths;
use std::ffi::{OsStr, OsString};
use std::fs::{File, metadata};
use std::io::{self, Read};
use std::os::unix::ffi::OsStrExt;
use std::path::{Path, PathBuf};

use rustix::fs::{Access, AtFlags, CWD, accessat};

use crate::error::Error;

const PATH_DEFAULT: &str = "/bin:/usr/bin";
/// How much of a script is read to find its interpreter. Exceeds the maximum path length.
const SCRIPT_BYTES: u64 = 8 * 1024;

/// Searches for the command as `execvp` does.
///
/// # Errors
/// [`Error::Exec`] if it is missing or not executable.
pub fn check_executable(argv: &[OsString]) -> Result<(), Error> {
    let Some(program) = argv.first() else {
        return Ok(());
    };
    let path = std::env::var_os("PATH").unwrap_or_else(|| PATH_DEFAULT.into());
    found(program, &path).map_err(|source| Error::Exec {
        program: program.clone(),
        source,
    })
}

fn found(program: &OsStr, path: &OsStr) -> io::Result<()> {
    if program.as_bytes().contains(&b'/') {
        return is_program(program.as_ref());
    }
    let nowhere = "command not found in PATH";
    let mut refused = io::Error::new(io::ErrorKind::NotFound, nowhere);
    for directory in split_paths(path).filter(|_| !program.is_empty()) {
        let file = directory.join(program);
        match is_program(&file) {
            Ok(()) => return Ok(()),
            // An error about an existing file is more useful than "not found".
            Err(error) if error.kind() == io::ErrorKind::PermissionDenied || file.exists() => {
                refused = error;
            }
            Err(_) => {}
        }
    }
    Err(refused)
}

fn is_program(path: &Path) -> io::Result<()> {
    may_execute(path)?;
    let Some(interpreter) = interpreter(path) else {
        return Ok(());
    };
    may_execute(&interpreter).map_err(|error| {
        let interpreter = interpreter.display();
        let why = match error.kind() {
            io::ErrorKind::NotFound => "not found",
            _ => "is not executable",
        };
        io::Error::new(error.kind(), format!("interpreter {interpreter} {why}"))
    })
}

fn may_execute(path: &Path) -> io::Result<()> {
    if !metadata(path)?.is_file() {
        return Err(io::ErrorKind::PermissionDenied.into());
    }
    Ok(accessat(CWD, path, Access::EXEC_OK, AtFlags::EACCESS)?)
}

/// Parses the shebang line. Returns `None` if the file is unreadable or not a script.
fn interpreter(path: &Path) -> Option<PathBuf> {
    let mut start = Vec::new();
    let file = File::open(path).ok()?;
    file.take(SCRIPT_BYTES).read_to_end(&mut start).ok()?;
    let line = start
        .strip_prefix(b"#!")?
        .split(|byte| *byte == b'\n')
        .next()?;
    let mut arguments = line.split(|byte| matches!(byte, b' ' | b'\t'));
    let interpreter = arguments.find(|word| !word.is_empty())?;
    Some(OsStr::from_bytes(interpreter).into())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lookup_follows_path_rules() {
        let kind = |program: &str, path: &str| {
            let found = found(program.as_ref(), path.as_ref());
            found.err().map(|error| error.kind())
        };
        assert_eq!(kind("sh", "/nowhere:/bin"), None);
        assert_eq!(kind("/bin/sh", ""), None);
        for (program, path) in [("sh", "/nowhere"), ("", "/bin"), ("/nowhere/sh", "/bin")] {
            assert_eq!(kind(program, path), Some(io::ErrorKind::NotFound));
        }
        for (program, path) in [
            ("passwd", "/etc:/nowhere"),
            ("/etc/passwd", ""),
            ("/bin", ""),
        ] {
            assert_eq!(kind(program, path), Some(io::ErrorKind::PermissionDenied));
        }
    }
}
