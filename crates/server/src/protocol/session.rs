//! A session as text, for cookies and forwarded requests: `END_US[_GENERATION]`.

use fermata_pool::session::Session;
use fermata_pool::time::Instant;
use http::{HeaderMap, HeaderName, HeaderValue};

/// Names the session of a forwarded request. It is read only from peers.
const HEADER: HeaderName = HeaderName::from_static("fermata-session-id");

pub(crate) fn encode(session: Session) -> String {
    match session.generation {
        0 => session.ends_at.us().to_string(),
        generation => format!("{}_{generation}", session.ends_at.us()),
    }
}

pub(crate) fn decode(text: &str) -> Option<Session> {
    let (end_us, generation) = text.split_once('_').unwrap_or((text, "0"));
    let ends_at = Instant::from_us(end_us.parse().ok()?);
    Some(Session::new(ends_at, generation.parse().ok()?))
}

pub(crate) fn write(session: Session, headers: &mut HeaderMap) {
    if let Ok(value) = HeaderValue::try_from(encode(session)) {
        headers.insert(HEADER, value);
    }
}

pub(crate) fn read(headers: &HeaderMap) -> Option<Session> {
    decode(headers.get(HEADER)?.to_str().ok()?)
}
