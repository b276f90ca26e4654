//! The form in which the middleware passes a request on.

use std::convert::Infallible;

use axum::body::{Body, Bytes};
use axum::extract::{FromRequest, Request};
use http::request::Parts;
use http_body_util::BodyExt;

/// A request that is cheap to move. Each step's future stores its arguments, so an
/// [`http::Request`] would be copied into all of them.
///
/// The body is a [`Body`] until load shedding has read it.
pub(crate) struct BoxedRequest<B = Bytes> {
    pub(crate) parts: Box<Parts>,
    pub(crate) body: B,
}

impl<B> From<Request<B>> for BoxedRequest<B> {
    fn from(request: Request<B>) -> Self {
        let (parts, body) = request.into_parts();
        let parts = Box::new(parts);
        Self { parts, body }
    }
}

impl<B: Into<Body>> BoxedRequest<B> {
    pub(crate) fn into_request(self) -> Request {
        Request::from_parts(*self.parts, self.body.into())
    }
}

impl<S: Sync> FromRequest<S> for BoxedRequest {
    type Rejection = Infallible;

    async fn from_request(request: Request, _: &S) -> Result<Self, Infallible> {
        let BoxedRequest { parts, body } = request.into();
        let body = buffered(body).await;
        Ok(Self { parts, body })
    }
}

/// Takes a body that load shedding has read, and that is therefore a single frame.
pub(super) async fn buffered(mut body: Body) -> Bytes {
    let frame = body.frame().await;
    debug_assert!(axum::body::HttpBody::is_end_stream(&body));
    let data = frame.and_then(|frame| frame.ok()?.into_data().ok());
    data.unwrap_or_default()
}
