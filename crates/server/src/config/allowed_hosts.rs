//! The hosts that start actions may reach.
//!
//! Names are compared as written and are not resolved. The URL goes through the same parser as in
//! the HTTP client, which follows no redirects, so the checked host is the one contacted.

use std::net::IpAddr;

use fermata_api::excerpt::excerpt;
use fermata_api::problem::{ErrorCode, ProblemDetails};
use http::Uri;
use http::uri::Scheme;

/// The hosts that start actions may reach. The default allows all.
#[derive(Clone, Debug, Default)]
pub struct AllowedHosts(Option<Vec<Pattern>>);

/// An invalid entry of [`AllowedHosts`].
#[derive(Debug, thiserror::Error)]
#[error("expected a host name, *.DOMAIN or an IP address, each with an optional :PORT")]
pub struct InvalidHost {
    /// The entry.
    pub given: String,
}

#[derive(Clone, Debug)]
struct Pattern {
    host: String,
    port: Option<u16>,
}

impl AllowedHosts {
    /// Allows only the listed hosts. An entry without a port allows every port.
    ///
    /// # Errors
    /// An entry is not a host name, `*.DOMAIN` or an IP address, with an optional port.
    pub fn only(entries: &[impl AsRef<str>]) -> Result<Self, InvalidHost> {
        let patterns = entries.iter().map(|entry| {
            let given = entry.as_ref().to_owned();
            Pattern::parse(given.trim()).ok_or(InvalidHost { given })
        });
        Ok(Self(Some(patterns.collect::<Result<_, _>>()?)))
    }

    pub(crate) fn check(&self, url: &str) -> Result<(), ProblemDetails> {
        let Some(patterns) = &self.0 else {
            return Ok(());
        };
        let url: Uri = url.parse().unwrap_or_default();
        let host = normalize(url.host().unwrap_or_default());
        let is_https = url.scheme() == Some(&Scheme::HTTPS);
        let port = url.port_u16().unwrap_or(if is_https { 443 } else { 80 });
        if patterns.iter().any(|pattern| pattern.matches(&host, port)) {
            return Ok(());
        }
        let detail = format!(
            "invalid on_start.url: got host \"{}\" and port {port}, expected one of the node's \
             --start-action-hosts",
            excerpt(&host)
        );
        Err(ProblemDetails::new(ErrorCode::InvalidRequest, detail).with_field("on_start.url"))
    }
}

impl Pattern {
    fn parse(entry: &str) -> Option<Self> {
        let (host, port) = match entry.rsplit_once(':') {
            Some((host, port)) if ip(entry).is_none() => (host, Some(port.parse().ok()?)),
            _ => (entry, None),
        };
        let is_valid = match host.strip_prefix("*.") {
            Some(domain) => is_name(domain),
            None => is_name(host) || ip(host).is_some(),
        };
        let host = normalize(host);
        (is_valid && port != Some(0)).then_some(Self { host, port })
    }

    fn matches(&self, host: &str, port: u16) -> bool {
        let is_same_host = match self.host.strip_prefix('*') {
            Some(suffix) => is_name(host) && host.ends_with(suffix),
            None => host == self.host,
        };
        is_same_host && self.port.is_none_or(|allowed| allowed == port)
    }
}

/// A name does not end in a number, so a wildcard never matches part of an IP address.
fn is_name(host: &str) -> bool {
    let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"-_".contains(&byte);
    let mut labels = host.strip_suffix('.').unwrap_or(host).rsplit('.');
    let last = labels.clone().next().unwrap_or_default();
    labels.all(|label| !label.is_empty() && label.bytes().all(is_allowed))
        && !last.bytes().all(|byte| byte.is_ascii_digit())
}

fn ip(host: &str) -> Option<IpAddr> {
    let bracketed = host.strip_prefix('[').and_then(|it| it.strip_suffix(']'));
    bracketed.unwrap_or(host).parse().ok()
}

fn normalize(host: &str) -> String {
    ip(host).map_or_else(|| host.to_ascii_lowercase(), |ip| ip.to_string())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn urls_match_by_host_and_port() {
        let entries = ["Hooks.test", " *.crm.test:443", "[::1]:81", "127.0.0.1"];
        let hosts = AllowedHosts::only(&entries).unwrap();
        for (url, is_allowed) in [
            ("http://hooks.TEST:9/x", true),
            ("https://a.b.crm.test/", true),
            ("http://[0::1]:81/", true),
            ("https://127.0.0.1/", true),
            ("http://a.crm.test/", false),
            ("https://crm.test/", false),
            ("https://acrm.test/", false),
            ("http://hooks.test.other.test/", false),
            ("http://hooks.test@other.test/", false),
            ("https://other.test/#.crm.test", false),
            ("http://[::1]/", false),
            ("not a URL", false),
        ] {
            assert_eq!(hosts.check(url).is_ok(), is_allowed, "{url}");
        }
    }

    #[test]
    fn malformed_entries_are_rejected() {
        for entry in [
            "", "*", "*.0.1", "http://a", "a/8", "a:0", "a:70000", "a..b",
        ] {
            assert_eq!(AllowedHosts::only(&[entry]).unwrap_err().given, entry);
        }
    }
}
