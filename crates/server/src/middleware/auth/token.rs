//! The value of the session cookie: `SIGNATURE.END_US[_GENERATION].KEY_ID`.
//!
//! Nodes store only ended sessions, so a cookie works on every node with the same bootstrap key. It
//! does not contain the API key. The signature needs the bootstrap key, so a backup cannot forge it.
//! Generation 0 is left out, because nodes below format 3 know no other.

use cookie::Cookie;
use fermata_pool::access::ApiKey;
use fermata_pool::session::Session;
use http::HeaderMap;
use http::header::COOKIE;
use sha2::{Digest, Sha512_256};
use subtle::ConstantTimeEq;

use crate::config::Auth;
use crate::protocol::session;
use crate::state::AppState;

/// A token that has not been verified.
pub(super) struct Token<'a> {
    pub(super) key: &'a str,
    pub(super) session: Session,
    signature: &'a str,
}

impl<'a> Token<'a> {
    pub(super) fn read(app: &AppState, headers: &'a HeaderMap) -> Option<Self> {
        let name = cookie_name(app);
        let lines = headers.get_all(COOKIE).into_iter();
        // Other applications on this host may set cookies that are not ASCII.
        let lines = lines.filter_map(|line| std::str::from_utf8(line.as_bytes()).ok());
        let cookie = lines
            .flat_map(Cookie::split_parse)
            .flatten()
            .find(|it| it.name() == name)?;
        let (signature, rest) = cookie.value_raw()?.split_once('.')?;
        let (text, key) = rest.split_once('.')?;
        Some(Self {
            key,
            session: session::decode(text)?,
            signature,
        })
    }

    pub(super) fn is_signed_for(&self, auth: &Auth, key: &ApiKey) -> bool {
        let expected = signature(auth, key, self.session);
        expected.as_bytes().ct_eq(self.signature.as_bytes()).into()
    }
}

pub(super) fn issue(auth: &Auth, key: &ApiKey, session: Session) -> String {
    let signature = signature(auth, key, session);
    format!("{signature}.{}.{}", session::encode(session), key.id)
}

/// Browsers share cookies between ports, so each cluster has its own name.
pub(super) fn cookie_name(app: &AppState) -> String {
    format!(
        "fermata_session_{}",
        app.cluster.to_str().unwrap_or_default()
    )
}

/// A prefix MAC: the fields have fixed lengths, and SHA-512/256 resists length extension.
fn signature(auth: &Auth, key: &ApiKey, session: Session) -> String {
    let mut hash = Sha512_256::new()
        .chain_update(auth.bootstrap_hash)
        .chain_update(key.hash)
        .chain_update(session.ends_at.us().to_le_bytes());
    if session.generation > 0 {
        hash.update(session.generation.to_le_bytes());
    }
    hash.finalize()
        .iter()
        .map(|byte| format!("{byte:02x}"))
        .collect()
}
