//! The flags for connecting to a cluster.

use std::time::Duration;

use fermata_client::{Client, ClientOptions};

use super::arguments::number;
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
}

impl RemoteArgs {
    pub(crate) fn at(url: String) -> Self {
        Self {
            url: vec![url],
            deadline_s: 10,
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
        Ok(Client::connect_with(&self.url, options)?)
    }
}
