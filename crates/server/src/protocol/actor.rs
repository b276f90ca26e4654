//! Identifies the sender of a request for the audit log.
//!
//! There is no authentication yet, so the actor is the client's address: `anonymous@192.0.2.7`. A
//! forwarding node passes it on in a header that is only trusted between nodes, so clients cannot
//! spoof it.

use std::convert::Infallible;
use std::net::IpAddr;

use axum::extract::FromRequestParts;
use http::request::Parts;
use http::{HeaderMap, HeaderName, HeaderValue};

const ANONYMOUS: &str = "anonymous";
/// Carries the actor of a forwarded request.
const HEADER: HeaderName = HeaderName::from_static("fermata-actor");

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Actor(Box<str>);

impl Actor {
    pub(crate) fn at(address: IpAddr) -> Self {
        Self(format!("{ANONYMOUS}@{}", address.to_canonical()).into())
    }

    pub(crate) fn into_name(self) -> Box<str> {
        self.0
    }

    /// Adds the actor to a request that is being forwarded.
    pub(crate) fn write(&self, headers: &mut HeaderMap) {
        if let Ok(value) = HeaderValue::from_str(&self.0) {
            headers.insert(HEADER, value);
        }
    }

    /// Removes and returns the actor of a forwarded request.
    pub(crate) fn take(headers: &mut HeaderMap) -> Option<Self> {
        let value = headers.remove(HEADER)?;
        value.to_str().ok().map(|name| Self(name.into()))
    }
}

impl<S: Sync> FromRequestParts<S> for Actor {
    type Rejection = Infallible;

    async fn from_request_parts(parts: &mut Parts, _: &S) -> Result<Self, Infallible> {
        let known = parts.extensions.get::<Self>().cloned();
        Ok(known.unwrap_or_else(|| Self(ANONYMOUS.into())))
    }
}
