//! Reads keys from files and variables. They bypass clap, which shows values in help and errors.

use std::env::VarError;
use std::fs::File;
use std::io::Read as _;
use std::path::Path;

use fermata_api::auth::Secret;

use crate::error::CommandError;

const FILE_BYTES_MAX: usize = 1_024;

/// Reads a file that holds one key, ignoring a byte order mark and surrounding whitespace.
pub(crate) fn read_key_file(path: &Path) -> Result<String, CommandError> {
    if path.to_str().is_some_and(Secret::is_well_formed) {
        let message = "expected the path of a key file, but got the key itself";
        return Err(CommandError::Usage(message.to_owned()));
    }
    let mut bytes = Vec::new();
    File::open(path)
        .and_then(|file| file.take(FILE_BYTES_MAX as u64 + 1).read_to_end(&mut bytes))
        .map_err(|source| CommandError::Unreadable {
            path: path.to_owned(),
            source,
        })?;
    let key = str::from_utf8(&bytes).ok().and_then(parse);
    key.ok_or_else(|| malformed(&format!("key file {}", path.display())))
}

/// Reads a key from an environment variable. An empty variable counts as unset.
pub(crate) fn key_variable(name: &str) -> Result<Option<String>, CommandError> {
    match std::env::var(name) {
        Err(VarError::NotPresent) => Ok(None),
        Err(VarError::NotUnicode(_)) => Err(malformed(name)),
        Ok(text) if text.is_empty() => Ok(None),
        Ok(text) => parse(&text).map(Some).ok_or_else(|| malformed(name)),
    }
}

fn parse(text: &str) -> Option<String> {
    let key = text.trim_start_matches('\u{feff}').trim();
    let is_valid = text.len() <= FILE_BYTES_MAX
        && !key.is_empty()
        && key.bytes().all(|byte| byte.is_ascii_graphic());
    is_valid.then(|| key.to_owned())
}

fn malformed(place: &str) -> CommandError {
    CommandError::Usage(format!(
        "invalid {place}: expected one key of 1 to {FILE_BYTES_MAX} printable ASCII characters \
         without spaces"
    ))
}
