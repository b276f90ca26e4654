//! Finds input files and decodes their text.

use std::fs::{self, File};
use std::io::{self, Read};
use std::path::{Path, PathBuf};

use super::size::MIB;
use super::syntax::Syntax;
use crate::error::CommandError;

/// The path itself, or the definition files below a directory in name order.
pub(super) fn expand(path: &Path) -> Result<Vec<PathBuf>, CommandError> {
    if path == Path::new("-") || !path.is_dir() {
        return Ok(vec![path.to_owned()]);
    }
    let mut files = Vec::new();
    walk(path, &mut files).map_err(|error| unreadable(path, error))?;
    if files.is_empty() {
        let error = io::Error::other("it has no .json, .toml, .yaml or .yml file");
        return Err(unreadable(path, error));
    }
    files.sort();
    Ok(files)
}

fn walk(directory: &Path, files: &mut Vec<PathBuf>) -> io::Result<()> {
    for entry in fs::read_dir(directory)? {
        let entry = entry?;
        // Editors, git and Kubernetes keep their own data under hidden names.
        if entry.file_name().as_encoded_bytes().starts_with(b".") {
            continue;
        }
        if entry.file_type()?.is_dir() {
            walk(&entry.path(), files)?;
        } else if Syntax::of_path(&entry.path()).is_some() {
            files.push(entry.path());
        }
    }
    Ok(())
}

/// Reads a UTF-8 or UTF-16 file, or stdin for `-`. It stops at the limit, also on endless input.
pub(crate) fn read_text(path: &Path, bytes_max: usize) -> Result<String, CommandError> {
    read(path, bytes_max)
        .and_then(|bytes| decode(&bytes))
        .map_err(|error| unreadable(path, error))
}

fn read(path: &Path, bytes_max: usize) -> io::Result<Vec<u8>> {
    let input: Box<dyn Read> = if path == Path::new("-") {
        Box::new(io::stdin())
    } else {
        Box::new(File::open(path)?)
    };
    let mut bytes = Vec::new();
    if input.take(bytes_max as u64 + 1).read_to_end(&mut bytes)? > bytes_max {
        let what = match bytes_max {
            MIB.. => format!("the file exceeds the limit of {} MiB", bytes_max / MIB),
            _ => format!("the file exceeds the limit of {} KiB", bytes_max / 1024),
        };
        return Err(io::Error::other(what));
    }
    Ok(bytes)
}

/// Windows PowerShell redirects to UTF-16, which its byte order mark identifies.
fn decode(bytes: &[u8]) -> io::Result<String> {
    let (text, _, is_malformed) = encoding_rs::UTF_8.decode(bytes);
    let is_invalid = |it| it == '\0' || (is_malformed && it == char::REPLACEMENT_CHARACTER);
    let Some(at) = text.find(is_invalid) else {
        return Ok(text.into_owned());
    };
    let line = text[..at].split('\n').count();
    Err(io::Error::other(format!(
        "line {line} is not UTF-8; save the file as UTF-8"
    )))
}

fn unreadable(path: &Path, source: io::Error) -> CommandError {
    let path = path.to_owned();
    CommandError::Unreadable { path, source }
}
