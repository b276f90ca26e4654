//! API keys, roles and sessions: `/v1/keys`, `/v1/session` and `/v1/settings/auth`.

use std::fmt;

use serde::de::{Error, Visitor};
use serde::{Deserialize, Deserializer, Serialize};
use utoipa::ToSchema;

use crate::bounds::{self, JOBS_KEPT_MAX, LONG_BACKOFF_S_MAX, TARGETS_MAX};
use crate::integer;
use crate::jobs::Priority;
use crate::time::Timestamp;
use crate::warnings::EditWarning;

/// Maximum number of events, of capacity keys, of groups and of tenants that an API key lists.
pub const BINDINGS_MAX: usize = 64;

const SECRET_PREFIX: &str = "fermata_";
const SECRET_RANDOM_BYTES: usize = 32;

/// What an API key may do. Every role can read.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
#[schema(as = KeyRole)]
pub enum Role {
    /// Only reads.
    Viewer,
    /// Submits jobs, and cancels or executes its own.
    Submitter,
    /// Registers workers and executes their jobs.
    Worker,
    /// Has no restrictions.
    Admin,
    /// Assigns plans and grants credits in the quotas of `capacity_keys`, and reads only those.
    Billing,
}

impl Role {
    /// Returns the role's JSON string.
    #[must_use]
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Viewer => "viewer",
            Self::Submitter => "submitter",
            Self::Worker => "worker",
            Self::Admin => "admin",
            Self::Billing => "billing",
        }
    }
}

impl fmt::Display for Role {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(self.as_str())
    }
}

/// What an API key can read.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum ReadScope {
    /// Everything that its role allows.
    #[default]
    All,
    /// Its owner's jobs, and the events, quotas and pools that it is bound to.
    Own,
    /// The same for a submitter, with every tenant of those quotas unless it lists some. A key that lists only
    /// tenants sees every event and quota (S230).
    Bound,
}

impl ReadScope {
    /// Whether reads are unrestricted.
    #[must_use]
    pub fn is_all(&self) -> bool {
        *self == Self::All
    }
}

/// The secret of an API key. `Debug` hides it.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(transparent)]
pub struct Secret(String);

impl Secret {
    /// Builds a secret from the output of a cryptographic random number generator.
    #[must_use]
    pub fn from_random(bytes: [u8; SECRET_RANDOM_BYTES]) -> Self {
        let digits: String = bytes.iter().map(|byte| format!("{byte:02x}")).collect();
        Self(format!("{SECRET_PREFIX}{digits}"))
    }

    /// Whether `text` has the form that [`Secret::from_random`] produces.
    #[must_use]
    pub fn is_well_formed(text: &str) -> bool {
        text.strip_prefix(SECRET_PREFIX).is_some_and(|digits| {
            digits.len() == 2 * SECRET_RANDOM_BYTES
                && digits
                    .bytes()
                    .all(|it| matches!(it, b'0'..=b'9' | b'a'..=b'f'))
        })
    }

    /// Returns the text to send as a bearer token.
    #[must_use]
    pub fn expose(&self) -> &str {
        &self.0
    }
}

impl fmt::Debug for Secret {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("Secret(<redacted>)")
    }
}

/// The body of `POST /v1/keys`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct KeyRequest {
    /// The key's name in lists and in the audit log.
    pub id: String,
    /// The role.
    pub role: Role,
    /// Keys with the same owner share their jobs and workers (S59). Defaults to `id`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub owner: Option<String>,
    /// Lets a submitter set `limits` on a submission.
    #[serde(default)]
    pub limits: bool,
    /// Binds a submitter to these events.
    #[serde(default, deserialize_with = "bounds::list::<_, _, BINDINGS_MAX>")]
    pub events: Vec<String>,
    /// Binds a submitter to these quotas, capacity and rate keys, or a billing key to these quotas.
    #[serde(default, deserialize_with = "bounds::list::<_, _, BINDINGS_MAX>")]
    pub capacity_keys: Vec<String>,
    /// Binds a worker key to this worker ID.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub server: Option<String>,
    /// When the key stops working.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub expires_at: Option<Timestamp>,
    /// Makes the request safe to retry. If absent, the server generates the secret.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub secret: Option<Secret>,
    /// What the key can read. By default, a key with `events`, `capacity_keys` or `tenants` reads only those.
    #[serde(
        default,
        skip_serializing_if = "Option::is_none",
        deserialize_with = "read_scope"
    )]
    pub read: Option<ReadScope>,
    /// The workers and groups on which a submitter's jobs may run. Empty allows only permits.
    #[serde(
        default,
        skip_serializing_if = "Option::is_none",
        deserialize_with = "names::<_, TARGETS_MAX>"
    )]
    pub targets: Option<Vec<String>>,
    /// The groups that a worker may join.
    #[serde(
        default,
        skip_serializing_if = "Option::is_none",
        deserialize_with = "names::<_, BINDINGS_MAX>"
    )]
    pub groups: Option<Vec<String>>,
    /// The tenants that a submitter may use. The first is its default. Unless `read` is `all`, the key sees no job
    /// of another tenant.
    #[serde(
        default,
        skip_serializing_if = "Option::is_none",
        deserialize_with = "names::<_, BINDINGS_MAX>"
    )]
    pub tenants: Option<Vec<String>>,
    /// The highest priority that a submitter may use.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub priority_max: Option<Priority>,
    /// A submitter adds no job while its owner has this many unfinished ones.
    #[serde(
        default,
        skip_serializing_if = "Option::is_none",
        deserialize_with = "integer::optional::<_, _, 1, JOBS_KEPT_MAX>"
    )]
    pub unfinished_max: Option<u64>,
    /// The longest backoff that the key can cause, in seconds.
    #[serde(
        default,
        skip_serializing_if = "Option::is_none",
        deserialize_with = "integer::optional::<_, _, 0, LONG_BACKOFF_S_MAX>"
    )]
    pub backoff_max_s: Option<u64>,
}

/// Null means absent. The derived parser would report any other type as a syntax error.
fn read_scope<'de, D: Deserializer<'de>>(input: D) -> Result<Option<ReadScope>, D::Error> {
    struct Scope;

    impl Visitor<'_> for Scope {
        type Value = Option<ReadScope>;

        fn expecting(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
            formatter.write_str("`all`, `bound` or `own`")
        }

        fn visit_unit<E: Error>(self) -> Result<Self::Value, E> {
            Ok(None)
        }

        fn visit_str<E: Error>(self, text: &str) -> Result<Self::Value, E> {
            ReadScope::deserialize(serde::de::value::StrDeserializer::new(text)).map(Some)
        }
    }

    input.deserialize_any(Scope)
}

fn names<'de, D: Deserializer<'de>, const MAX: usize>(
    input: D,
) -> Result<Option<Vec<String>>, D::Error> {
    #[derive(Deserialize)]
    #[serde(transparent)]
    struct Names<const MAX: usize>(
        #[serde(deserialize_with = "bounds::list::<_, _, MAX>")] Vec<String>,
    );

    Ok(Option::<Names<MAX>>::deserialize(input)?.map(|names| names.0))
}

impl KeyRequest {
    /// A key without bindings or expiry.
    #[must_use]
    pub fn new(id: impl Into<String>, role: Role) -> Self {
        Self {
            id: id.into(),
            role,
            owner: None,
            limits: false,
            events: Vec::new(),
            capacity_keys: Vec::new(),
            server: None,
            read: None,
            targets: None,
            groups: None,
            tenants: None,
            priority_max: None,
            unfinished_max: None,
            backoff_max_s: None,
            expires_at: None,
            secret: None,
        }
    }
}

/// An API key without its secret.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[non_exhaustive]
pub struct KeyView {
    /// The key's name.
    pub id: String,
    /// The role.
    pub role: Role,
    /// See [`KeyRequest::owner`].
    pub owner: String,
    /// Whether the key may set `limits` on a submission.
    pub limits: bool,
    /// See [`KeyRequest::events`].
    pub events: Vec<String>,
    /// See [`KeyRequest::capacity_keys`].
    pub capacity_keys: Vec<String>,
    /// See [`KeyRequest::server`].
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub server: Option<String>,
    /// When the key was created.
    pub created_at: Timestamp,
    /// When the key stops working.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub expires_at: Option<Timestamp>,
    /// Whether that time has passed. An expired key is listed until it is revoked.
    pub expired: bool,
    /// See [`KeyRequest::read`].
    #[serde(default, skip_serializing_if = "ReadScope::is_all")]
    pub read: ReadScope,
    /// See [`KeyRequest::targets`].
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub targets: Option<Vec<String>>,
    /// See [`KeyRequest::groups`].
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub groups: Option<Vec<String>>,
    /// See [`KeyRequest::tenants`].
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub tenants: Option<Vec<String>>,
    /// See [`KeyRequest::priority_max`].
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub priority_max: Option<Priority>,
    /// See [`KeyRequest::unfinished_max`].
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub unfinished_max: Option<u64>,
    /// See [`KeyRequest::backoff_max_s`].
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub backoff_max_s: Option<u64>,
}

impl KeyView {
    /// A key without bindings or expiry.
    #[must_use]
    pub fn new(id: &str, role: Role, created_at: Timestamp) -> Self {
        Self {
            id: id.to_owned(),
            role,
            owner: id.to_owned(),
            limits: false,
            events: Vec::new(),
            capacity_keys: Vec::new(),
            server: None,
            read: ReadScope::All,
            targets: None,
            groups: None,
            tenants: None,
            priority_max: None,
            unfinished_max: None,
            backoff_max_s: None,
            created_at,
            expires_at: None,
            expired: false,
        }
    }
}

/// The response to `POST /v1/keys`, which is the only one that contains the secret.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[non_exhaustive]
pub struct CreatedKey {
    /// The key.
    #[serde(flatten)]
    pub key: KeyView,
    /// Its secret.
    pub secret: Secret,
    /// What would make the key useless or unsafe.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub warnings: Vec<EditWarning>,
}

impl CreatedKey {
    /// Pairs a key with its secret.
    #[must_use]
    pub fn new(key: KeyView, secret: Secret) -> Self {
        Self {
            key,
            secret,
            warnings: Vec::new(),
        }
    }
}

/// Whether a node asks for API keys.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum AuthStatus {
    /// Keys are ignored.
    #[default]
    Off,
    /// Keys are checked, but requests without one pass.
    Optional,
    /// Requests need a key.
    Required,
}

/// The body of `POST /v1/session`.
#[derive(Clone, Debug, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct LoginRequest {
    /// The secret of an API key, or the bootstrap key.
    pub key: Secret,
    /// How long the session lasts, from 60 seconds to 12 hours, which is the default. A viewer key
    /// may ask for up to 365 days. A session never outlasts its key.
    #[serde(default)]
    pub duration_s: Option<u64>,
}

/// The sender's identity and rights: the response to `GET` and `POST /v1/session`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[non_exhaustive]
pub struct SessionView {
    /// Whether this node asks for keys.
    pub auth: AuthStatus,
    /// The sender's role, or null if the sender must log in.
    pub role: Option<Role>,
    /// The id of the sender's key.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub key: Option<String>,
    /// Whether the sender may set `limits` on a submission.
    pub limits: bool,
    /// See [`KeyRequest::events`].
    pub events: Vec<String>,
    /// See [`KeyRequest::capacity_keys`].
    pub capacity_keys: Vec<String>,
    /// See [`KeyRequest::server`].
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub server: Option<String>,
    /// When the key or the session expires, whichever is first.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub expires_at: Option<Timestamp>,
    /// See [`KeyRequest::owner`].
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub owner: Option<String>,
    /// See [`KeyRequest::read`].
    #[serde(default, skip_serializing_if = "ReadScope::is_all")]
    pub read: ReadScope,
    /// See [`KeyRequest::targets`].
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub targets: Option<Vec<String>>,
    /// See [`KeyRequest::groups`].
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub groups: Option<Vec<String>>,
    /// See [`KeyRequest::tenants`].
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub tenants: Option<Vec<String>>,
    /// See [`KeyRequest::priority_max`].
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub priority_max: Option<Priority>,
    /// See [`KeyRequest::unfinished_max`].
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub unfinished_max: Option<u64>,
    /// See [`KeyRequest::backoff_max_s`].
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub backoff_max_s: Option<u64>,
}

/// The body of `GET` and `PUT /v1/settings/auth`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct AuthSettings {
    /// Whether nodes that have no bootstrap key require API keys.
    pub required: bool,
}

/// The `reason` of a 401 or 403 problem. Its `code` is `invalid_request`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum Denial {
    /// The key is missing, unknown, revoked or expired.
    Unauthenticated,
    /// The key's role, bindings or owner do not allow the request.
    Forbidden,
    /// The `Origin` header names another site.
    ForeignOrigin,
    /// A write with a session cookie lacks [`crate::headers::CSRF`].
    Csrf,
}
