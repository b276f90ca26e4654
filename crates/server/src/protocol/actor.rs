//! Identifies the sender of a request for the audit log.
//!
//! The actor is the id of the API key and the client's address, such as `ci@192.0.2.7` or
//! `anonymous@192.0.2.7`. A forwarding node passes it on in a header that is only trusted between
//! nodes, so clients cannot spoof it.

use std::convert::Infallible;
use std::net::IpAddr;
use std::sync::Arc;

use axum::extract::FromRequestParts;
use fermata_pool::access::ANONYMOUS;
use http::request::Parts;
use http::{HeaderMap, HeaderName, HeaderValue};

use crate::protocol::principal::Principal;

/// Carries the actor of a forwarded request.
const HEADER: HeaderName = HeaderName::from_static("fermata-actor");

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Actor(Arc<str>);

impl Actor {
    pub(crate) fn at(address: IpAddr) -> Self {
        Self(format!("{ANONYMOUS}@{}", address.to_canonical()).into())
    }

    /// A node that acts on its own configuration.
    pub(crate) fn node(node: u64) -> Self {
        Self(format!("{ANONYMOUS}@node-{node}").into())
    }

    /// A running worker, for which the leader acts.
    pub(crate) fn worker(id: &str) -> Self {
        Self(format!("worker {id}").into())
    }

    /// The sender of a request. `known` is the actor in its extensions.
    pub(crate) fn of(known: Option<&Self>, principal: &Principal) -> Self {
        match known {
            Some(actor) => actor.with_key(principal),
            None => Self(ANONYMOUS.into()).with_key(principal),
        }
    }

    /// Names the sender's key, if it has one.
    pub(crate) fn with_key(&self, principal: &Principal) -> Self {
        match (&principal.key, self.0.split_once('@')) {
            (Some(key), Some((_, address))) => Self(format!("{}@{address}", key.id).into()),
            (Some(key), None) => Self(Arc::clone(&key.id)),
            (None, _) => self.clone(),
        }
    }

    pub(crate) fn into_name(self) -> Box<str> {
        Box::from(&*self.0)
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
        let extensions = &parts.extensions;
        Ok(Self::of(
            extensions.get(),
            extensions.get().unwrap_or(&Principal::ANONYMOUS),
        ))
    }
}
