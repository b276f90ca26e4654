//! The certificates in the cluster status.
//!
//! An open connection outlives its certificates and does not show a renewal, so each peer's is read
//! from a new handshake.

use std::time::Duration;

use fermata_api::cluster::CertificateView;
use fermata_api::time::Timestamp;
use fermata_replica::NodeId;
use fermata_tls::{Identity, handshake_failure};
use futures_util::future::join_all;
use tokio::net::TcpStream;
use tokio::sync::Mutex;
use tokio::time::{Instant, timeout};

use super::AppState;

const WARNING_MS: i64 = 30 * 86_400_000;
/// Limits the handshakes that status requests can cause.
const REUSE_FOR: Duration = Duration::from_secs(1);

/// The expiry in Unix seconds, or why the handshake failed.
type Expiry = Result<i64, String>;

/// The latest round of handshakes. The lock is held during a round.
#[derive(Default)]
pub(super) struct PeerCertificates(Mutex<Option<Round>>);

struct Round {
    ended: Instant,
    peers: Vec<(NodeId, Expiry)>,
}

impl AppState {
    /// This node's certificate and CA, then the certificates of the peers that it can reach.
    pub(crate) async fn certificates(&self) -> Vec<CertificateView> {
        let Some(identity) = &self.options.tls else {
            return Vec::new();
        };
        let here = self.replica.status().node;
        let now = Timestamp::from_unix_us_rounded_up(self.replica.now().us());
        let mut views = vec![view(here, "node", Ok(identity.expires_at_s()), now)];
        let authority = identity.ca_expires_at_s();
        views.extend(authority.map(|at_s| view(here, "ca", Ok(at_s), now)));
        if self.options.peer_tls.is_preferred() {
            // Boxed, so that the handshakes do not enlarge the handlers' futures.
            for (node, expiry) in Box::pin(self.peer_expiries(identity, here)).await {
                views.push(view(node, "node", expiry, now));
            }
        }
        views
    }

    async fn peer_expiries(&self, identity: &Identity, here: NodeId) -> Vec<(NodeId, Expiry)> {
        let mut latest = self.peer_certificates.0.lock().await;
        if let Some(round) = latest.as_ref().filter(|it| it.ended.elapsed() < REUSE_FOR) {
            return round.peers.clone();
        }
        let limit = self.replica.timers().request_timeout();
        let others = self.replica.members().into_iter();
        let probes = others
            .filter(|it| it.node != here)
            .map(|member| async move {
                let expiry = timeout(limit, probe(identity, &member.peer)).await.ok()??;
                Some((member.node, expiry))
            });
        let peers: Vec<_> = join_all(probes).await.into_iter().flatten().collect();
        *latest = Some(Round {
            ended: Instant::now(),
            peers: peers.clone(),
        });
        peers
    }
}

/// Returns `None` after a network error, which the status already shows as an unreachable node.
async fn probe(identity: &Identity, address: &str) -> Option<Expiry> {
    let stream = TcpStream::connect(address).await.ok()?;
    match identity.peer_expires_at_s(address, stream).await {
        Ok(at_s) => Some(Ok(at_s)),
        Err(error) => handshake_failure(&error).map(Err),
    }
}

fn view(node: NodeId, certificate: &str, expiry: Expiry, now: Timestamp) -> CertificateView {
    let mut view = CertificateView::default();
    view.node = node;
    certificate.clone_into(&mut view.certificate);
    let subject = match certificate {
        "ca" => format!("the CA of node {node}"),
        _ => format!("the certificate of node {node}"),
    };
    match expiry {
        Ok(at_s) => {
            let at = Timestamp::from_unix_ms(at_s.saturating_mul(1_000));
            view.expires_at = Some(at);
            if at < now {
                view.problem = Some(format!("{subject} expired at {at}"));
            } else if at.unix_ms() - now.unix_ms() < WARNING_MS {
                view.warning = Some(format!("{subject} expires at {at}"));
            }
        }
        Err(reason) => {
            view.problem = Some(format!("new connections to node {node} fail: {reason}"));
        }
    }
    view
}
