//! The ID of a worker that was given none.

use fermata_client::{Client, ClientError};
use tracing::warn;

/// Leaves room for the suffix within an ID's 64 bytes.
const HOST_BYTES_MAX: usize = 40;

/// The ID to which the API key is bound, or else one that no other worker has. Retries while
/// the cluster is unreachable.
pub(super) async fn default_id(client: &Client) -> Result<String, ClientError> {
    loop {
        match client.session().await {
            Ok(session) => return Ok(session.server.unwrap_or_else(unique_id)),
            Err(error) if error.is_tls() => return Err(error),
            Err(error @ (ClientError::Unavailable { .. } | ClientError::Unknown { .. })) => {
                warn!(%error, "cannot reach the cluster; retrying");
            }
            // Registration reports the refusal, if it is refused too.
            Err(error) if error.is_refused() => return Ok(unique_id()),
            Err(error) => return Err(error),
        }
    }
}

/// Containers can share both a host name and a process ID, so the suffix is random.
fn unique_id() -> String {
    let system = rustix::system::uname();
    let name = system.nodename().to_string_lossy();
    let label = name
        .chars()
        .take_while(|it| it.is_ascii_alphanumeric() || "-_".contains(*it));
    let label = String::from_iter(label.take(HOST_BYTES_MAX));
    let host = if label.is_empty() { "worker" } else { &label };
    format!("{host}-{:08x}", rand::random::<u32>())
}
