//! The encoding of forwarded requests and responses, which is opaque to the replica.
//!
//! A request holds the method, path and query, headers and body. A response holds the status, a
//! no-leader flag, headers and body. Both start with a version byte. Integers are little-endian,
//! and every length is checked before use.

use axum::body::Bytes;
use http::{HeaderMap, HeaderName, HeaderValue, Method, StatusCode, Uri};

/// The first byte of every message.
const VERSION: u8 = 1;
const HEADERS_MAX: u16 = 64;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct ForwardedRequest {
    pub(crate) method: Method,
    /// Path and query.
    pub(crate) uri: Uri,
    pub(crate) headers: HeaderMap,
    pub(crate) body: Bytes,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct ForwardedResponse {
    pub(crate) status: StatusCode,
    /// The node is not the leader and did nothing, so the request is safe to retry.
    pub(crate) is_no_leader: bool,
    pub(crate) headers: HeaderMap,
    pub(crate) body: Bytes,
}

/// Why a forwarded message cannot be decoded.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum WireError {
    #[error("unsupported wire version {0}, expected {VERSION}")]
    Version(u8),
    /// The message is truncated or has trailing bytes.
    #[error("invalid length")]
    Length,
    #[error("invalid {0}")]
    Malformed(&'static str),
}

impl ForwardedRequest {
    pub(crate) fn encode(&self) -> Vec<u8> {
        let target = self
            .uri
            .path_and_query()
            .map_or("/", http::uri::PathAndQuery::as_str);
        let mut bytes = Vec::with_capacity(self.body.len() + target.len() + 256);
        bytes.push(VERSION);
        put(&mut bytes, self.method.as_str().as_bytes());
        put(&mut bytes, target.as_bytes());
        put_headers(&mut bytes, &self.headers);
        put(&mut bytes, &self.body);
        bytes
    }

    pub(crate) fn decode(bytes: &[u8]) -> Result<Self, WireError> {
        let mut rest = version(bytes)?;
        let method = Method::from_bytes(take(&mut rest)?);
        let uri = Uri::try_from(take(&mut rest)?);
        let headers = take_headers(&mut rest)?;
        let body = Bytes::copy_from_slice(take(&mut rest)?);
        end(rest)?;
        Ok(Self {
            method: method.map_err(|_| WireError::Malformed("method"))?,
            uri: uri.map_err(|_| WireError::Malformed("path"))?,
            headers,
            body,
        })
    }
}

impl ForwardedResponse {
    pub(crate) fn encode(&self) -> Vec<u8> {
        let mut bytes = Vec::with_capacity(self.body.len() + 256);
        bytes.push(VERSION);
        bytes.extend_from_slice(&self.status.as_u16().to_le_bytes());
        bytes.push(u8::from(self.is_no_leader));
        put_headers(&mut bytes, &self.headers);
        put(&mut bytes, &self.body);
        bytes
    }

    pub(crate) fn decode(bytes: &Bytes) -> Result<Self, WireError> {
        let mut rest = version(bytes)?;
        let status = u16::from_le_bytes(array(&mut rest)?);
        let [no_leader] = array(&mut rest)?;
        let headers = take_headers(&mut rest)?;
        let body = bytes.slice_ref(take(&mut rest)?);
        end(rest)?;
        Ok(Self {
            status: StatusCode::from_u16(status).map_err(|_| WireError::Malformed("status"))?,
            is_no_leader: match no_leader {
                0 => false,
                1 => true,
                _ => return Err(WireError::Malformed("flag")),
            },
            headers,
            body,
        })
    }
}

fn put(bytes: &mut Vec<u8>, part: &[u8]) {
    // No request or response comes near 4 GiB, and the reader would reject one above it.
    let length = u32::try_from(part.len()).unwrap_or(u32::MAX);
    bytes.extend_from_slice(&length.to_le_bytes());
    bytes.extend_from_slice(part);
}

fn put_headers(bytes: &mut Vec<u8>, headers: &HeaderMap) {
    let count = u16::try_from(headers.len()).unwrap_or(u16::MAX);
    bytes.extend_from_slice(&count.to_le_bytes());
    for (name, value) in headers {
        put(bytes, name.as_str().as_bytes());
        put(bytes, value.as_bytes());
    }
}

fn version(bytes: &[u8]) -> Result<&[u8], WireError> {
    match bytes.split_first() {
        Some((&VERSION, rest)) => Ok(rest),
        Some((&other, _)) => Err(WireError::Version(other)),
        None => Err(WireError::Length),
    }
}

fn array<const LENGTH: usize>(rest: &mut &[u8]) -> Result<[u8; LENGTH], WireError> {
    let (taken, left) = rest.split_first_chunk().ok_or(WireError::Length)?;
    *rest = left;
    Ok(*taken)
}

fn take<'a>(rest: &mut &'a [u8]) -> Result<&'a [u8], WireError> {
    let length = u32::from_le_bytes(array(rest)?) as usize;
    let (taken, left) = rest.split_at_checked(length).ok_or(WireError::Length)?;
    *rest = left;
    Ok(taken)
}

fn take_headers(rest: &mut &[u8]) -> Result<HeaderMap, WireError> {
    let count = u16::from_le_bytes(array(rest)?);
    if count > HEADERS_MAX {
        return Err(WireError::Malformed("number of headers"));
    }
    let mut headers = HeaderMap::new();
    for _ in 0..count {
        let name = HeaderName::from_bytes(take(rest)?);
        let value = HeaderValue::from_bytes(take(rest)?);
        match (name, value) {
            (Ok(name), Ok(value)) => headers.append(name, value),
            _ => return Err(WireError::Malformed("header")),
        };
    }
    Ok(headers)
}

fn end(rest: &[u8]) -> Result<(), WireError> {
    if rest.is_empty() {
        Ok(())
    } else {
        Err(WireError::Length)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn request() -> ForwardedRequest {
        let mut headers = HeaderMap::new();
        headers.insert("if-match", HeaderValue::from_static("\"3\""));
        headers.insert("idempotency-key", HeaderValue::from_static("k"));
        ForwardedRequest {
            method: Method::PUT,
            uri: Uri::from_static("/v1/windows/cap:a%2Fb?redirect=false"),
            headers,
            body: Bytes::from_static(b"{}"),
        }
    }

    fn response() -> ForwardedResponse {
        let mut headers = HeaderMap::new();
        headers.insert("etag", HeaderValue::from_static("\"4\""));
        ForwardedResponse {
            status: StatusCode::CREATED,
            is_no_leader: true,
            headers,
            body: Bytes::from_static(b"[1]"),
        }
    }

    #[test]
    fn requests_and_responses_round_trip() {
        assert_eq!(ForwardedRequest::decode(&request().encode()), Ok(request()));
        assert_eq!(
            ForwardedResponse::decode(&response().encode().into()),
            Ok(response())
        );
    }

    #[test]
    fn truncated_or_overlong_messages_are_rejected() {
        let whole = request().encode();
        for end in 0..whole.len() {
            assert!(ForwardedRequest::decode(&whole[..end]).is_err(), "{end}");
        }
        let whole = Bytes::from(response().encode());
        for end in 0..whole.len() {
            assert!(
                ForwardedResponse::decode(&whole.slice(..end)).is_err(),
                "{end}"
            );
        }
        let longer = [response().encode(), vec![0]].concat();
        assert_eq!(
            ForwardedResponse::decode(&longer.into()),
            Err(WireError::Length)
        );
    }

    #[test]
    fn unknown_version_is_reported() {
        let mut bytes = request().encode();
        bytes[0] = 9;
        assert_eq!(ForwardedRequest::decode(&bytes), Err(WireError::Version(9)));
    }
}
