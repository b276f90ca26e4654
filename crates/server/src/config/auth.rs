//! A node's authentication settings and public URLs.

use std::fmt;
use std::net::IpAddr;
use std::str::FromStr;
use std::time::Duration;

use fermata_pool::access::KeyHash;
use http::Uri;
use sha2::{Digest, Sha256};

const BOOTSTRAP_KEY_BYTES_MIN: usize = 32;
const BOOTSTRAP_KEY_BYTES_MAX: usize = 256;
/// How long a node accepts replicated keys after it last compared its state with a leader's.
pub(crate) const KEY_STALENESS_MAX: Duration = Duration::from_secs(30);

/// What happens to a request without an API key.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum AuthMode {
    /// It is rejected.
    #[default]
    Required,
    /// It may do everything except manage keys. For turning authentication on without downtime.
    Optional,
}

/// Why an authentication setting is invalid.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum AuthConfigError {
    /// The bootstrap key has the wrong length or cannot be sent in a header.
    #[error(
        "the bootstrap key must be {BOOTSTRAP_KEY_BYTES_MIN} to {BOOTSTRAP_KEY_BYTES_MAX} visible \
         ASCII characters; generate one with `openssl rand -hex 32`"
    )]
    BootstrapKey,
    /// A public URL is malformed.
    #[error("expected a URL of the form http[s]://HOST[:PORT][/PATH]")]
    PublicUrl,
}

/// Turns authentication on.
#[derive(Clone, PartialEq, Eq)]
pub struct Auth {
    pub(crate) bootstrap_hash: KeyHash,
    pub(crate) mode: AuthMode,
    pub(crate) staleness_max: Duration,
}

impl Auth {
    /// Accepts `bootstrap_key` as an admin key, in addition to the replicated keys.
    ///
    /// # Errors
    /// The key is not 32 to 256 visible ASCII characters.
    pub fn new(bootstrap_key: &str, mode: AuthMode) -> Result<Self, AuthConfigError> {
        let lengths = BOOTSTRAP_KEY_BYTES_MIN..=BOOTSTRAP_KEY_BYTES_MAX;
        if !lengths.contains(&bootstrap_key.len())
            || !bootstrap_key.bytes().all(|byte| byte.is_ascii_graphic())
        {
            return Err(AuthConfigError::BootstrapKey);
        }
        Ok(Self {
            bootstrap_hash: hash_secret(bootstrap_key),
            mode,
            staleness_max: KEY_STALENESS_MAX,
        })
    }

    /// Sets how long the node accepts replicated keys without a leader. The default is 30 seconds.
    #[must_use]
    pub fn with_staleness_max(mut self, staleness_max: Duration) -> Self {
        self.staleness_max = staleness_max;
        self
    }
}

impl fmt::Debug for Auth {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter
            .debug_struct("Auth")
            .field("mode", &self.mode)
            .finish_non_exhaustive()
    }
}

/// Secrets are long and random, so they need no salt or slow hash.
pub(crate) fn hash_secret(secret: &str) -> KeyHash {
    Sha256::digest(secret).into()
}

/// A URL at which browsers reach the cluster. Only its origin is compared, so it may have a path.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PublicUrl {
    text: String,
    is_https: bool,
    host: String,
    port: u16,
}

impl PublicUrl {
    /// Whether a page from `origin` was served at this URL.
    pub(crate) fn serves(&self, origin: &Self) -> bool {
        let is_same_host =
            self.host == origin.host || (self.is_localhost() && origin.is_localhost());
        // While TLS is rolled out, a port that is advertised as plain serves both.
        is_same_host && self.port == origin.port && (origin.is_https || !self.is_https)
    }

    pub(crate) fn has_host(&self, name: &str) -> bool {
        self.host.trim_end_matches('.').eq_ignore_ascii_case(name)
    }

    fn is_localhost(&self) -> bool {
        matches!(&*self.host, "localhost" | "127.0.0.1" | "::1")
    }
}

impl FromStr for PublicUrl {
    type Err = AuthConfigError;

    fn from_str(text: &str) -> Result<Self, AuthConfigError> {
        parse_url(text).ok_or(AuthConfigError::PublicUrl)
    }
}

fn parse_url(text: &str) -> Option<PublicUrl> {
    let uri = Uri::try_from(text).ok()?;
    let (is_https, default_port) = match uri.scheme_str()? {
        "https" => (true, 443),
        "http" => (false, 80),
        _ => return None,
    };
    let host = uri
        .host()
        .filter(|host| !host.is_empty() && !host.contains('*'))?;
    // This also rejects a user name and a port that is out of range.
    let port = match uri.authority()?.as_str().strip_prefix(host)? {
        "" => default_port,
        port => port.strip_prefix(':')?.parse().ok()?,
    };
    let address = host.trim_matches(['[', ']']).parse::<IpAddr>();
    let host = address.map_or_else(|_| host.to_ascii_lowercase(), |address| address.to_string());
    uri.query().is_none().then(|| PublicUrl {
        text: text.to_owned(),
        is_https,
        host,
        port,
    })
}

impl fmt::Display for PublicUrl {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(&self.text)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn origins_match_by_scheme_host_and_port() {
        for (url, origin, expected) in [
            (
                "https://Ops.example:443/fermata/",
                "https://ops.example",
                true,
            ),
            ("https://ops.example", "http://ops.example:443", false),
            ("https://ops.example", "https://ops.example.test", false),
            ("http://127.0.0.1:7400", "http://localhost:7400", true),
            ("http://[0::1]:7400", "http://127.0.0.1:7400", true),
            ("http://127.0.0.1:7400", "http://localhost:3000", false),
            ("http://node:7400", "http://localhost:7400", false),
        ] {
            let serves = parse_url(url).unwrap().serves(&origin.parse().unwrap());
            assert_eq!(serves, expected, "{url} {origin}");
        }
        for bad in [
            "null",
            "a:80",
            "ftp://a",
            "http://a@a",
            "http://a:65536",
            "http://*.a",
        ] {
            assert_eq!(parse_url(bad), None, "{bad}");
        }
    }

    #[test]
    fn the_bootstrap_key_has_length_limits() {
        for (length, is_valid) in [(31, false), (32, true), (256, true), (257, false)] {
            assert_eq!(
                Auth::new(&"k".repeat(length), AuthMode::Required).is_ok(),
                is_valid
            );
        }
        assert!(Auth::new(&"k ".repeat(20), AuthMode::Required).is_err());
    }
}
