//! A client that switches members after every failed attempt.

use std::net::SocketAddr;
use std::time::Duration;

use tokio::time::timeout;

/// An etcd request that was forwarded to a dead leader takes seven seconds to fail, which would
/// hide the election time.
pub(crate) const ATTEMPT_TIMEOUT: Duration = Duration::from_millis(100);

/// A connection to one member. A follower forwards its writes.
pub(crate) trait Endpoint: Sized + Send + 'static {
    fn connect(address: SocketAddr) -> impl Future<Output = Option<Self>> + Send;

    /// Sends one write, and returns whether it succeeded.
    fn write(&mut self) -> impl Future<Output = bool> + Send;
}

pub(crate) struct Switching<E> {
    members: Vec<SocketAddr>,
    /// The index of the member that gets the next request.
    target: usize,
    endpoint: Option<E>,
}

impl<E: Endpoint> Switching<E> {
    /// Begins with a random member.
    pub(crate) fn new(members: Vec<SocketAddr>) -> Self {
        Self {
            target: rand::random_range(0..members.len()),
            members,
            endpoint: None,
        }
    }

    /// Returns whether a write succeeded within [`ATTEMPT_TIMEOUT`].
    pub(crate) async fn attempt(&mut self) -> bool {
        let (kept, address) = (self.endpoint.take(), self.members[self.target]);
        let write = async {
            let mut endpoint = match kept {
                Some(endpoint) => endpoint,
                None => E::connect(address).await?,
            };
            endpoint.write().await.then_some(endpoint)
        };
        self.endpoint = timeout(ATTEMPT_TIMEOUT, write).await.ok().flatten();
        if self.endpoint.is_none() {
            self.target = (self.target + 1) % self.members.len();
        }
        self.endpoint.is_some()
    }
}
