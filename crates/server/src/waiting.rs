//! Serves HTTP while a node waits for its cluster to form.

use axum::routing::get;
use fermata_api::routes::LIVEZ;
use futures_util::future::BoxFuture;
use socket2::SockRef;
use tokio::net::TcpListener;
use tokio::sync::watch;
use tower::ServiceExt;

use crate::config::Options;
use crate::listener::{ServeError, listen};
use crate::protocol::response::ApiError;
use crate::routes::Router;

const CONNECTIONS_MAX: usize = 256;

/// Runs `opening` and returns its result. Meanwhile the liveness probe succeeds, and every other
/// request gets `no_leader`, so that clients try another node.
///
/// # Errors
/// The listening socket failed permanently.
pub async fn serve_waiting<T>(
    listener: &TcpListener,
    options: &Options,
    opening: impl Future<Output = T>,
) -> Result<T, ServeError> {
    let listener = SockRef::from(listener)
        .try_clone()
        .and_then(|socket| TcpListener::from_std(socket.into()))
        .map_err(ServeError::Accept)?;
    // Open connections are dropped with the server, so that a slow client cannot delay the start.
    tokio::select! {
        opened = opening => Ok(opened),
        Err(error) = serve_unavailable(listener, options) => Err(error),
    }
}

/// Boxed, so that the HTTP stack is not compiled again in the caller's crate.
#[inline(never)]
fn serve_unavailable(
    listener: TcpListener,
    options: &Options,
) -> BoxFuture<'_, Result<(), ServeError>> {
    let routes = axum::Router::new()
        .route(LIVEZ, get(|| async { "alive\n" }))
        .fallback(|| async {
            ApiError::no_leader(
                "this node is starting or waiting for its cluster; if that lasts, its log says what to do",
            )
        });
    let router = Router::new(move |request| {
        let responding = routes.clone().oneshot(request.into_request());
        Box::pin(async move { responding.await.unwrap_or_else(|never| match never {}) })
    });
    let (close, _) = watch::channel(false);
    let never = Box::pin(std::future::pending());
    Box::pin(listen(
        listener,
        router,
        CONNECTIONS_MAX,
        options,
        never,
        close,
    ))
}
