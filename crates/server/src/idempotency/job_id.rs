//! Chooses job ids.
//!
//! An id derived from an idempotency key is the same on every node and across restarts, so a retry
//! always finds its job (S40). It is a hash, because keys may contain characters that ids may not,
//! and so that it does not reveal the key.

use fermata_pool::time::Instant;
use http::{HeaderMap, HeaderName, HeaderValue};
use ring::digest::{Context, SHA256};
use uuid::{Builder, Uuid};

/// 128 bits rule out accidental collisions.
const HASH_BYTES: usize = 16;

/// Carries an [`IdSeed`] between nodes. A client's own value is never used.
pub(crate) const ID_SEED: HeaderName = HeaderName::from_static("fermata-id-seed");

/// Determines the generated ids of one request.
#[derive(Clone, Copy)]
pub(crate) struct IdSeed(Uuid);

impl IdSeed {
    pub(crate) fn generate() -> Self {
        Self(Uuid::now_v7())
    }

    /// Generates a seed if the request has none.
    pub(crate) fn read(headers: &HeaderMap) -> Self {
        let given = headers
            .get(ID_SEED)
            .and_then(|it| Uuid::try_parse_ascii(it.as_bytes()).ok());
        given.map_or_else(Self::generate, Self)
    }

    pub(crate) fn write(self, headers: &mut HeaderMap) {
        let mut buffer = Uuid::encode_buffer();
        if let Ok(value) = HeaderValue::from_str(self.0.hyphenated().encode_lower(&mut buffer)) {
            headers.insert(ID_SEED, value);
        }
    }

    /// The id of the job at this position in the request. The position replaces the last ten random
    /// bits, so ids stay in submission order.
    pub(crate) fn id(self, position: usize) -> String {
        const POSITIONS: u128 = 1 << 10;
        const _: () = assert!(fermata_api::bounds::BATCH_JOBS_MAX as u128 <= POSITIONS);
        let id = Uuid::from_u128((self.0.as_u128() & !(POSITIONS - 1)) | position as u128);
        id.hyphenated()
            .encode_lower(&mut Uuid::encode_buffer())
            .to_owned()
    }
}

/// Decodes a non-empty quoted string (RFC 8941). Returns `None` for any other key.
pub(crate) fn unquote(key: &str) -> Option<String> {
    let mut characters = key.strip_prefix('"')?.strip_suffix('"')?.chars();
    let mut bare = String::new();
    while let Some(character) = characters.next() {
        bare.push(match character {
            '\\' => characters.next().filter(|it| matches!(it, '"' | '\\'))?,
            '"' => return None,
            other => other,
        });
    }
    (!bare.is_empty()).then_some(bare)
}

/// Returns the explicit id, else one derived from the key, else a new one.
///
/// `ordinal` numbers the batch items without an explicit id, from 0. Item 0 gets the same id as a
/// single submission with that key, so reusing the key for both is detected.
pub(crate) fn choose(own: Option<String>, key: Option<&str>, ordinal: usize) -> String {
    match (own, key) {
        (Some(own), _) => own,
        (None, Some(key)) => from_key(key, ordinal),
        (None, None) => Uuid::now_v7().into(),
    }
}

/// The id of a job that the cluster submits. It uses the replica's clock and randomness, so that a simulation repeats.
pub(crate) fn generate_at(now: Instant) -> Box<str> {
    let unix_ms = u64::try_from(now.us() / 1_000).unwrap_or(0);
    let id = Builder::from_unix_timestamp_millis(unix_ms, &fermata_replica::runtime::random());
    id.into_uuid().to_string().into()
}

fn from_key(key: &str, ordinal: usize) -> String {
    let mut hash = Context::new(&SHA256);
    // Keys cannot contain control characters, so the separator is unambiguous.
    hash.update(key.as_bytes());
    if ordinal > 0 {
        hash.update(format!("\n{ordinal}").as_bytes());
    }
    let mut first = [0; HASH_BYTES];
    first.copy_from_slice(&hash.finish().as_ref()[..HASH_BYTES]);
    // A UUID's simple form is its bytes in hexadecimal.
    let mut buffer = Uuid::encode_buffer();
    let digits = Uuid::from_bytes(first).simple().encode_lower(&mut buffer);
    ["key-", digits].concat()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ids_derived_from_keys_are_frozen() {
        // Frozen: a different id would turn a retry into a second job.
        let cases = [
            ("order 7", 0, "key-0fc89f8ae19394b48debd6353bb9ad33"),
            ("order 7", 1, "key-61694374cbcece621447b3c0663ee2b0"),
        ];
        for (key, ordinal, id) in cases {
            assert_eq!(choose(None, Some(key), ordinal), id);
        }
    }

    #[test]
    fn explicit_id_wins_and_generated_ids_are_unique() {
        assert_eq!(choose(Some("own".into()), Some("key"), 1), "own");
        let ids: std::collections::BTreeSet<String> = [
            choose(None, Some("k"), 0),
            choose(None, Some("k"), 1),
            choose(None, Some("k"), 2),
            choose(None, Some("k\u{31}"), 0),
            choose(None, None, 0),
            choose(None, None, 0),
        ]
        .into();
        assert_eq!(ids.len(), 6);
        for id in ids {
            assert!(fermata_pool::id::check_id("id", &id).is_ok(), "{id}");
        }
    }
}
