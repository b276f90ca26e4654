//! Accepts a limited number of HTTP/1.1 connections and shuts them down gracefully.

use std::convert::Infallible;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use axum::body::Body;
use axum::response::{IntoResponse, Response};
use fermata_api::bounds::SERVER_IDLE_MS_MAX;
use fermata_api::problem::{ErrorCode, ProblemDetails};
use fermata_api::routes::{LIVEZ, READYZ};
use futures_util::future::{BoxFuture, Either};
use http::header::CONNECTION;
use http::{HeaderValue, Request};
use hyper::body::Incoming;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::{TokioIo, TokioTimer};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

use crate::config::{Options, OverTls};
use crate::connection_slots::{ConnectionSlot, ConnectionSlots};
use crate::protocol::actor::Actor;
use crate::protocol::response::ApiError;
use crate::routes::Router;
use crate::tls::clients::{ClientAcceptor, Protocol};
use crate::write_timeout::WriteTimeout;

/// A fatal error of the HTTP server.
#[derive(Debug, thiserror::Error)]
pub enum ServeError {
    /// The listening socket failed.
    #[error("cannot accept client connections")]
    Accept(#[source] std::io::Error),
}

/// Maximum size of the request line and headers.
const HEAD_BYTES_MAX: usize = 64 * 1024;
/// Disconnects a client that stops reading, which frees its buffered response.
#[cfg(target_os = "linux")]
const TCP_USER_TIMEOUT: Duration = Duration::from_secs(30);
/// The same on any system. It is longer, because a socket becomes writable only in large steps.
const WRITE_TIMEOUT: Duration = Duration::from_secs(60);
/// Grace period for requests in progress at shutdown.
const SHUTDOWN_TIMEOUT_MS: u64 = 5_000;
/// Delay after a transient accept error.
const ACCEPT_RETRY_MS: u64 = 50;

/// Serves until `shutdown` resolves, then signals `close` and waits for open requests.
pub(crate) async fn listen(
    listener: TcpListener,
    router: Router,
    connections_max: usize,
    options: &Options,
    mut shutdown: BoxFuture<'_, ()>,
    close: watch::Sender<bool>,
) -> Result<(), ServeError> {
    let mut slots = ConnectionSlots::new(connections_max);
    let acceptor = Arc::new(ClientAcceptor::new(options));
    let mut connections = JoinSet::new();
    let served = loop {
        let accepted = tokio::select! {
            () = &mut shutdown => break Ok(()),
            accepted = accept(&listener) => accepted,
            Some(_) = connections.join_next() => continue,
        };
        match accepted {
            Ok(Some((stream, from))) => {
                let Some(slot) = slots.assign().await else {
                    continue;
                };
                let (acceptor, router) = (Arc::clone(&acceptor), router.clone());
                let closing = close.subscribe();
                connections.spawn(async move {
                    tokio::select! {
                        () = connection(stream, from, acceptor, router, closing, &slot) => {}
                        () = slot.wait_or_close() => {}
                    }
                });
            }
            Ok(None) => {}
            Err(error) => break Err(error),
        }
    };
    drop(listener);
    close.send_replace(true);
    let last_calls = async { while connections.join_next().await.is_some() {} };
    let ended = timeout(Duration::from_millis(SHUTDOWN_TIMEOUT_MS), last_calls).await;
    if ended.is_err() {
        tracing::warn!(
            left = connections.len(),
            "shutdown timed out with open requests"
        );
    }
    served
}

/// Returns `None` after a transient error.
async fn accept(listener: &TcpListener) -> Result<Option<(TcpStream, SocketAddr)>, ServeError> {
    match listener.accept().await {
        Ok(accepted) => Ok(Some(accepted)),
        Err(error) if is_fatal(&error) => Err(ServeError::Accept(error)),
        Err(error) => {
            tracing::warn!(%error, "cannot accept a connection");
            sleep(Duration::from_millis(ACCEPT_RETRY_MS)).await;
            Ok(None)
        }
    }
}

/// Whether the socket itself is broken, as opposed to a peer error or resource exhaustion.
fn is_fatal(error: &std::io::Error) -> bool {
    matches!(
        error.kind(),
        std::io::ErrorKind::InvalidInput | std::io::ErrorKind::NotConnected
    )
}

async fn connection(
    stream: TcpStream,
    from: SocketAddr,
    acceptor: Arc<ClientAcceptor>,
    router: Router,
    mut closing: watch::Receiver<bool>,
    slot: &ConnectionSlot,
) {
    if let Err(error) = stream.set_nodelay(true) {
        tracing::debug!(%error, "cannot set TCP_NODELAY");
        return;
    }
    #[cfg(target_os = "linux")]
    if let Err(error) = socket2::SockRef::from(&stream).set_tcp_user_timeout(Some(TCP_USER_TIMEOUT))
    {
        tracing::debug!(%error, "cannot set TCP_USER_TIMEOUT");
    }
    let mut closed = std::pin::pin!(async move {
        // A dropped sender also means shutdown.
        let _ = closing.wait_for(|closing| *closing).await.map(|_| ());
    });
    let accepted = tokio::select! {
        biased;
        accepted = acceptor.accept(stream, from.ip()) => accepted,
        () = &mut closed => None,
    };
    let Some((stream, protocol)) = accepted else {
        return;
    };
    let actor = Actor::at(from.ip());
    let mut server = http1::Builder::new();
    server
        .timer(TokioTimer::new())
        .header_read_timeout(Duration::from_millis(SERVER_IDLE_MS_MAX))
        // Otherwise hyper may copy a body, and the copy would not count as unread.
        .writev(true)
        .max_buf_size(HEAD_BYTES_MAX);
    let service = service_fn(move |request: Request<Incoming>| {
        let mut request = request.map(Body::new);
        request.extensions_mut().insert(actor.clone());
        if protocol == Protocol::Https {
            request.extensions_mut().insert(OverTls);
        }
        let responding = (protocol != Protocol::RejectedHttp).then(|| {
            if slot.is_admitted() || [LIVEZ, READYZ].contains(&request.uri().path()) {
                Either::Left(router.handle(request))
            } else {
                Either::Right(Box::pin(handle_when_admitted(
                    slot,
                    router.clone(),
                    request,
                )))
            }
        });
        async move {
            Ok::<_, Infallible>(match responding {
                Some(responding) => responding.await,
                None => tls_required(),
            })
        }
    });
    let stream = TokioIo::new(WriteTimeout::new(stream, WRITE_TIMEOUT));
    let mut served = std::pin::pin!(server.serve_connection(stream, service));
    let result = tokio::select! {
        result = served.as_mut() => result,
        () = closed => {
            served.as_mut().graceful_shutdown();
            served.await
        }
    };
    if let Err(error) = result {
        // The client is gone, so the error can only be logged.
        tracing::debug!(%error, "connection failed");
    }
}

async fn handle_when_admitted(
    slot: &ConnectionSlot,
    router: Router,
    request: Request<Body>,
) -> Response {
    if slot.admission().await {
        return router.handle(request).await;
    }
    let mut response = ApiError::overloaded("this node is at its connection limit").into_response();
    let close = HeaderValue::from_static("close");
    response.headers_mut().insert(CONNECTION, close);
    response
}

fn tls_required() -> Response {
    let detail = "this port requires TLS: use https:// instead of http://";
    ApiError::from(ProblemDetails::new(ErrorCode::InvalidRequest, detail)).into_response()
}
