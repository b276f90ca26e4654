//! Validates and compares the URLs of nodes.

use http::Uri;

use crate::error::ClientError;

/// Maximum size of a node's URL. A host name has at most 253 bytes.
pub(super) const URL_BYTES_MAX: usize = 1_024;

pub(super) fn is_https(url: &str) -> bool {
    url.starts_with("https://")
}

pub(super) fn authority(url: &str) -> &str {
    url.split_once("://").map_or(url, |(_, rest)| rest)
}

/// Whether two URLs differ at most in their scheme.
pub(super) fn is_same_node(one: &str, other: &str) -> bool {
    authority(one) == authority(other)
}

/// Validates a URL and normalizes it to `SCHEME://HOST:PORT[/PREFIX]`.
pub(super) fn base(url: &str) -> Result<String, ClientError> {
    let invalid = |reason| ClientError::InvalidUrl {
        // Someone may have put the key in the URL.
        url: url
            .rsplit_once('@')
            .map_or_else(|| url.to_owned(), |(_, host)| format!("…@{host}")),
        reason,
    };
    if url.len() > URL_BYTES_MAX {
        return Err(invalid("it is too long"));
    }
    let uri: Uri = url.parse().map_err(|_| invalid("it cannot be parsed"))?;
    let Some(scheme @ ("http" | "https")) = uri.scheme_str() else {
        return Err(invalid("its scheme is not http or https"));
    };
    if uri.query().is_some() {
        return Err(invalid("it has a query"));
    }
    let prefix = uri.path().trim_end_matches('/');
    if prefix.ends_with("/v1") {
        return Err(invalid("it ends with /v1, which the client adds"));
    }
    let authority = uri.authority().ok_or_else(|| invalid("it has no host"))?;
    if authority.as_str().contains('@') {
        return Err(invalid("it contains credentials"));
    }
    if authority.host().is_empty() {
        return Err(invalid("it has no host"));
    }
    // hyper would silently connect to the scheme's default port.
    if authority.port().is_none() && authority.as_str().trim_end_matches(':') != authority.host() {
        return Err(invalid("its port is not a number up to 65535"));
    }
    Ok(format!("{scheme}://{authority}{prefix}"))
}
