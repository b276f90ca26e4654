//! The flags for connecting to a cluster.

use std::ffi::OsString;
use std::path::Path;
use std::time::Duration;

use fermata_client::{Client, ClientOptions, Trust};

use super::arguments::number;
use super::secrets::{key_variable, read_key_file};
use crate::error::CommandError;

pub(crate) const URL_DEFAULT: &str = "http://127.0.0.1:7400";

#[derive(Clone, Debug, clap::Args)]
pub(crate) struct RemoteArgs {
    /// Node URLs; one is enough, and more allow failover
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
        value_name = "SECONDS",
        default_value_t = 10,
        value_parser = number(1..=3_600_u64)
    )]
    deadline_s: u64,
    /// File with the API key [default: the key in FERMATA_API_KEY]
    #[arg(long, global = true, help_heading = "Cluster", env = "FERMATA_API_KEY_FILE", hide_env_values = true, value_name = "FILE", value_hint = clap::ValueHint::FilePath)]
    api_key_file: Option<OsString>,
    /// PEM file with the CAs that verify https:// nodes [default: the system's]
    #[arg(long, global = true, help_heading = "Cluster", env = "FERMATA_CA_CERT", value_name = "FILE", value_hint = clap::ValueHint::FilePath)]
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
        let mut builder = Client::builder(&self.url).options(options);
        if let Some(key) = self.api_key()? {
            builder = builder.api_key(key);
        }
        if let Some(file) = path(self.ca_cert.as_ref()) {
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
