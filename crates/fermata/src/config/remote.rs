//! The flags for connecting to a cluster.

use std::ffi::OsString;
use std::net::IpAddr;
use std::path::Path;
use std::time::Duration;

use fermata_client::{Client, ClientOptions, Trust};

use super::duration::seconds;
use super::secrets::{key_variable, read_key_file};
use crate::error::CommandError;

pub(crate) const URL_DEFAULT: &str = "http://127.0.0.1:7400";
const PORT_DEFAULT: u16 = 7400;

#[derive(Clone, Debug, clap::Args)]
pub(crate) struct RemoteArgs {
    /// Node URLs, HOST or HOST:PORT; one is enough, and more allow failover
    #[arg(
        long,
        global = true,
        help_heading = "Cluster",
        env = "FERMATA_URL",
        value_name = "URL,…",
        value_delimiter = ',',
        default_value = URL_DEFAULT
    )]
    url: Vec<String>,
    /// Total timeout for each request, including retries
    #[arg(
        long,
        global = true,
        help_heading = "Cluster",
        env = "FERMATA_DEADLINE_S",
        visible_alias = "deadline",
        value_name = "DURATION",
        default_value_t = 10,
        value_parser = seconds(1..=3_600)
    )]
    deadline_s: u64,
    /// File with the API key, reread if the key is rejected [default: the key in FERMATA_API_KEY]
    #[arg(
        long,
        global = true,
        help_heading = "Cluster",
        env = "FERMATA_API_KEY_FILE",
        hide_env_values = true,
        value_name = "FILE",
        value_hint = clap::ValueHint::FilePath
    )]
    api_key_file: Option<OsString>,
    /// PEM file with the CAs that verify https:// nodes [default: the system's]
    #[arg(
        long,
        global = true,
        help_heading = "Cluster",
        env = "FERMATA_CA_CERT",
        value_name = "FILE",
        value_hint = clap::ValueHint::FilePath
    )]
    ca_cert: Option<OsString>,
    #[arg(skip)]
    is_anonymous: bool,
}

impl RemoteArgs {
    /// A local node that needs no key.
    pub(crate) fn at(url: String) -> Self {
        Self {
            url: vec![url],
            deadline_s: 10,
            api_key_file: None,
            ca_cert: None,
            is_anonymous: true,
        }
    }

    /// Creates a client without sending a request.
    pub(crate) fn client(&self) -> Result<Client, CommandError> {
        let deadline = Duration::from_secs(self.deadline_s);
        let options = ClientOptions {
            deadline,
            answer_timeout: ClientOptions::default().answer_timeout.min(deadline),
            ..ClientOptions::default()
        };
        let (key, ca_file) = (self.api_key()?, path(self.ca_cert.as_ref()));
        let urls = self
            .url
            .iter()
            .map(|url| complete_url(url.trim(), key.is_some(), ca_file.is_some()));
        let mut builder = Client::builder(urls).options(options);
        // A pipe cannot be read again.
        if let Some(file) = path(self.api_key_file.as_ref()).filter(|file| file.is_file()) {
            builder = builder.api_key_file(file);
        } else if let Some(key) = key {
            builder = builder.api_key(key);
        }
        if let Some(file) = ca_file {
            builder = builder.trust(Trust::from_file(file)?);
        }
        Ok(builder.build()?)
    }

    fn api_key(&self) -> Result<Option<String>, CommandError> {
        match path(self.api_key_file.as_ref()) {
            Some(file) => read_key_file(file).map(Some),
            None if self.is_anonymous => Ok(None),
            None => key_variable("FERMATA_API_KEY"),
        }
    }
}

/// An empty value counts as unset, as is usual for environment variables.
fn path(value: Option<&OsString>) -> Option<&Path> {
    value.filter(|value| !value.is_empty()).map(Path::new)
}

/// Adds a scheme and port to `HOST[:PORT][/PREFIX]`. The guess never exposes a key on the network.
fn complete_url(url: &str, has_key: bool, has_ca: bool) -> String {
    let (authority, prefix) = url.split_at(url.find('/').unwrap_or(url.len()));
    if authority.is_empty() || authority.ends_with(':') {
        return url.to_owned();
    }
    let (host, port) = match authority.rsplit_once(':') {
        Some((host, port)) if !authority.ends_with(']') => (host, port.to_owned()),
        _ => (authority, PORT_DEFAULT.to_string()),
    };
    let address = host.trim_matches(['[', ']']).parse::<IpAddr>();
    let is_local = host == "localhost" || address.is_ok_and(|it| it.is_loopback());
    let scheme = if has_ca || (has_key && !is_local) {
        "https"
    } else {
        "http"
    };
    format!("{scheme}://{host}:{port}{prefix}")
}

#[cfg(test)]
mod tests {
    use super::complete_url;

    #[test]
    fn scheme_defaults_to_https_with_a_ca_or_a_key_for_a_remote_host() {
        for (given, has_key, has_ca, expected) in [
            ("n1", false, false, "http://n1:7400"),
            ("n1:80/a", true, false, "https://n1:80/a"),
            ("[::1]", true, false, "http://[::1]:7400"),
            ("localhost:1", false, true, "https://localhost:1"),
            ("http://n1", true, true, "http://n1"),
            ("", false, false, ""),
        ] {
            assert_eq!(complete_url(given, has_key, has_ca), expected);
        }
    }
}
