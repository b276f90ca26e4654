//! Clusters with API keys, client TLS and mutual TLS between peers.

use std::net::IpAddr;
use std::path::{Path, PathBuf};
use std::{fmt, fs};

use fermata_api::auth::KeyRequest;
use fermata_api::problem::ErrorCode;
use fermata_client::{Client, ClientBuilder, ClientOptions};
use fermata_tls::{Authority, Trust};
use serde_json::Value;
use tokio::process::Command;

use super::{Cluster, ClusterOptions, Host};
use crate::http::Http;
use crate::wait::{DEADLINE, wait_for};

/// The admin key of every secured test cluster.
pub const BOOTSTRAP_KEY: &str = "bootstrap-key-of-the-end-to-end-tests";
const CERTIFICATE_DAYS: u32 = 30;

/// A directory with a CA, node certificates and the bootstrap key.
pub struct Security {
    directory: PathBuf,
    authority: Authority,
}

impl fmt::Debug for Security {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "Security({})", self.directory.display())
    }
}

impl Security {
    /// Writes a new CA certificate and [`BOOTSTRAP_KEY`] to the directory.
    #[must_use]
    pub fn create(directory: &Path) -> Self {
        let security = Self {
            directory: directory.to_owned(),
            authority: Authority::generate().expect("a CA"),
        };
        fs::create_dir_all(directory).expect("a directory");
        fs::write(security.ca_file(), security.authority.certificate_pem()).expect("a CA file");
        fs::write(security.key_file(), BOOTSTRAP_KEY).expect("a key file");
        security
    }

    /// The path of the CA certificate.
    #[must_use]
    pub fn ca_file(&self) -> PathBuf {
        self.directory.join("ca.pem")
    }

    /// The path of the bootstrap key.
    #[must_use]
    pub fn key_file(&self) -> PathBuf {
        self.directory.join("bootstrap.key")
    }

    /// Trusts only this CA.
    #[must_use]
    pub fn trust(&self) -> Trust {
        Trust::from_file(&self.ca_file()).expect("a valid CA file")
    }

    /// Returns a node's security flags, and issues its certificate if it has none.
    #[must_use]
    pub fn serve_flags(&self, id: u64, address: IpAddr) -> Vec<String> {
        let name = format!("node-{id}");
        let certificate = self.directory.join(format!("{name}.pem"));
        let key = self.directory.join(format!("{name}-key.pem"));
        if !certificate.exists() {
            let issued = self
                .authority
                .issue(&name, &[address.to_string()], CERTIFICATE_DAYS);
            let issued = issued.expect("a certificate");
            fs::write(&key, issued.key_pem).expect("a key file");
            fs::write(&certificate, issued.certificate_pem).expect("a certificate file");
        }
        let flags = [
            ("--tls-cert", certificate),
            ("--tls-key", key),
            ("--tls-ca", self.ca_file()),
            ("--bootstrap-key-file", self.key_file()),
        ];
        flags
            .map(|(flag, path)| [flag.to_owned(), path.display().to_string()])
            .concat()
    }
}

impl Cluster {
    /// Starts nodes that require keys and TLS. The cluster's clients use [`BOOTSTRAP_KEY`].
    pub async fn secured(nodes: u64) -> Self {
        Self::secured_with(ClusterOptions {
            nodes,
            ..ClusterOptions::default()
        })
        .await
    }

    /// Like [`Cluster::secured`], with options.
    pub async fn secured_with(options: ClusterOptions) -> Self {
        let mut cluster = Self::stopped(options);
        cluster.enable_security();
        cluster.bootstrap().await;
        cluster
    }

    /// Gives new clients the key and CA now, and each node its security flags at its next start.
    pub fn enable_security(&mut self) {
        let security = Security::create(self.directory());
        self.http = Http::new(&security.trust(), Some(BOOTSTRAP_KEY));
        self.security = Some(Box::new(security));
    }

    /// Whether security was enabled.
    #[must_use]
    pub fn is_secured(&self) -> bool {
        self.security.is_some()
    }

    /// The files of a secured cluster.
    #[must_use]
    pub fn security(&self) -> &Security {
        self.security.as_deref().expect("a secured cluster")
    }

    /// Creates a key from the body of `POST /v1/keys`, and returns its id and secret.
    pub async fn create_key(&self, request: Value) -> (String, String) {
        let request: KeyRequest = serde_json::from_value(request).expect("a key request");
        let client = self.client();
        let created = wait_for(
            "the cluster can store keys",
            DEADLINE,
            async || match client.create_key(request.clone()).await {
                Err(error) if error.code() == Some(ErrorCode::MembershipConflict) => None,
                created => Some(created.expect("a new key")),
            },
        )
        .await;
        (created.key.id, created.secret.expose().to_owned())
    }

    pub(crate) fn client_builder(&self) -> ClientBuilder {
        let builder = Client::builder(self.urls());
        match &self.security {
            Some(security) => builder.api_key(BOOTSTRAP_KEY).trust(security.trust()),
            None => builder,
        }
    }

    /// Like [`Cluster::client`], with another key.
    #[must_use]
    pub fn client_as(&self, key: &str) -> Client {
        let options = ClientOptions {
            deadline: DEADLINE,
            ..ClientOptions::default()
        };
        let builder = self.client_builder().options(options).api_key(key);
        builder.build().expect("valid URLs and key")
    }

    /// An environment with the URLs and, if the cluster is secured, the CA and this key.
    #[must_use]
    pub fn client_host(&self, key: &str) -> Host {
        let mut environment = vec![("FERMATA_URL".to_owned(), self.urls().join(","))];
        if let Some(security) = &self.security {
            let ca = security.ca_file().display().to_string();
            environment.push(("FERMATA_CA_CERT".to_owned(), ca));
            environment.push(("FERMATA_API_KEY".to_owned(), key.to_owned()));
        }
        Host {
            address: self.nodes[0].host.address,
            namespace: None,
            environment,
        }
    }

    /// The binary as an administrator's client.
    #[must_use]
    pub fn cli(&self) -> Command {
        self.client_host(BOOTSTRAP_KEY).command()
    }
}
