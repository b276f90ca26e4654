//! The TLS handshake on the client port.

use std::io;
use std::net::IpAddr;
use std::time::Duration;

use fermata_api::bounds::SERVER_IDLE_MS_MAX;
use fermata_tls::Identity;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;
use tokio::time::timeout;

use super::failure_log::FailureLog;
use super::starts_with_tls;
use crate::config::{Options, TlsMode};

/// Counted from the first byte. Until then the connection is merely idle.
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(10);

pub(crate) trait Connection: AsyncRead + AsyncWrite + Send + Unpin {}

impl<T: AsyncRead + AsyncWrite + Send + Unpin> Connection for T {}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Protocol {
    Http,
    Https,
    /// Plain HTTP on a port that requires TLS. Its requests only get an error.
    RejectedHttp,
}

pub(crate) struct ClientAcceptor {
    identity: Option<Identity>,
    plain: Protocol,
    failures: FailureLog,
}

impl ClientAcceptor {
    pub(crate) fn new(options: &Options) -> Self {
        let mode = options.client_tls;
        Self {
            identity: options.tls.clone().filter(|_| mode != TlsMode::Off),
            plain: match mode {
                TlsMode::Required => Protocol::RejectedHttp,
                _ => Protocol::Http,
            },
            failures: FailureLog::new("TLS handshake with a client failed"),
        }
    }

    /// Returns `None` after logging a failure.
    pub(crate) async fn accept(
        &self,
        stream: TcpStream,
        from: IpAddr,
    ) -> Option<(Box<dyn Connection>, Protocol)> {
        let accepted = self.handshake(stream).await;
        accepted
            .inspect_err(|error| self.failures.error(&from.to_string(), error))
            .ok()
    }

    async fn handshake(&self, stream: TcpStream) -> io::Result<(Box<dyn Connection>, Protocol)> {
        let idle = Duration::from_millis(SERVER_IDLE_MS_MAX);
        if let Some(identity) = &self.identity
            && timeout(idle, starts_with_tls(&stream)).await??
        {
            // Boxed, so that its size is not part of every connection's task.
            let handshake = Box::pin(identity.accept_client(stream));
            let stream = timeout(HANDSHAKE_TIMEOUT, handshake).await??;
            return Ok((Box::new(stream), Protocol::Https));
        }
        Ok((Box::new(stream), self.plain))
    }
}
