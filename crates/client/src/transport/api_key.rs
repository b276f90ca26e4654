//! The API key, and the file from which it is reread after a rejection.

use std::fmt;
use std::fs::File;
use std::io::Read;
use std::path::{Path, PathBuf};
use std::sync::{Mutex, MutexGuard, PoisonError};

use http::HeaderValue;
use tracing::{info, warn};

use crate::error::ClientError;

const KEY_BYTES_MAX: usize = 1_024;

#[derive(Clone)]
pub(super) enum KeySource {
    Text(String),
    File(PathBuf),
}

pub(super) struct ApiKey {
    header: Mutex<Option<HeaderValue>>,
    /// Unset for a pipe, which can be read only once.
    file: Option<PathBuf>,
}

impl ApiKey {
    pub(super) fn new(source: Option<KeySource>) -> Result<Self, ClientError> {
        let (header, file) = match source {
            None => (None, None),
            Some(KeySource::Text(key)) => (Some(bearer(key.trim())?), None),
            Some(KeySource::File(path)) => (Some(read(&path)?), path.is_file().then_some(path)),
        };
        let header = Mutex::new(header);
        Ok(Self { header, file })
    }

    /// The value of the `Authorization` header.
    pub(super) fn header(&self) -> Option<HeaderValue> {
        self.lock().clone()
    }

    /// Rereads the file after a 401, and returns whether there is another key to try.
    pub(super) fn replace(&self, rejected: Option<&HeaderValue>) -> bool {
        let Some(path) = &self.file else {
            return false;
        };
        // Held while reading, so that an earlier read cannot overwrite a later one.
        let mut header = self.lock();
        match read(path) {
            Ok(new) if header.as_ref() == Some(&new) => {}
            Ok(new) => {
                info!("reloaded the API key");
                *header = Some(new);
            }
            Err(error) => warn!(%error, "keeping the previous API key"),
        }
        header.as_ref() != rejected
    }

    fn lock(&self) -> MutexGuard<'_, Option<HeaderValue>> {
        self.header.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl fmt::Debug for ApiKey {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_struct("ApiKey").finish_non_exhaustive()
    }
}

/// Errors omit the path, which may be a key that was passed by mistake.
fn read(path: &Path) -> Result<HeaderValue, ClientError> {
    let invalid = |why: String| ClientError::InvalidRequest(format!("the API key file {why}"));
    let mut text = String::new();
    File::open(path)
        .and_then(|file| {
            file.take(KEY_BYTES_MAX as u64 + 1)
                .read_to_string(&mut text)
        })
        .map_err(|error| invalid(format!("cannot be read: {error}")))?;
    if text.len() > KEY_BYTES_MAX {
        return Err(invalid(format!("must have at most {KEY_BYTES_MAX} bytes")));
    }
    bearer(text.trim_start_matches('\u{feff}').trim())
}

fn bearer(key: &str) -> Result<HeaderValue, ClientError> {
    let is_valid =
        (1..=KEY_BYTES_MAX).contains(&key.len()) && key.bytes().all(|it| it.is_ascii_graphic());
    let header = HeaderValue::try_from(format!("Bearer {key}")).ok();
    let mut header = header.filter(|_| is_valid).ok_or_else(|| {
        ClientError::InvalidRequest(format!(
            "the API key must be 1 to {KEY_BYTES_MAX} printable ASCII characters without spaces"
        ))
    })?;
    // Hides the value from `Debug`.
    header.set_sensitive(true);
    Ok(header)
}
