//! The authenticated sender of a request, and the errors that deny it.

use std::sync::{Arc, LazyLock};

use axum::extract::FromRequestParts;
use fermata_api::auth::Denial;
use fermata_api::events::EventDefinition;
use fermata_api::problem::{ErrorCode, ProblemDetails};
use fermata_pool::ClusterState;
use fermata_pool::access::{ApiKey, BOOTSTRAP, Restrictions, Role};
use fermata_pool::attribute::Attribute;
use fermata_pool::declaration::Ownership;
use fermata_pool::limits::InvalidField;
use fermata_pool::query::JobSelector;
use fermata_pool::session::Session;
use fermata_pool::time::Instant;
use http::request::Parts;
use http::{Extensions, HeaderMap, HeaderName, HeaderValue};

use crate::convert::audit::REDACTED;
use crate::protocol::response::ApiError;
use crate::protocol::session;

/// Names the key of a forwarded request. It is read only from peers, and never copied from clients.
pub(crate) const FORWARDED_KEY: HeaderName = HeaderName::from_static("fermata-key");

static BOOTSTRAP_KEY: LazyLock<Arc<ApiKey>> = LazyLock::new(|| {
    Arc::new(ApiKey {
        id: BOOTSTRAP.into(),
        owner: BOOTSTRAP.into(),
        role: Role::Admin,
        ..ApiKey::default()
    })
});

/// A sender that passed authentication.
#[derive(Clone)]
pub(crate) struct Principal {
    /// `None` for an anonymous sender, on a node that does not require keys.
    pub(crate) key: Option<Arc<ApiKey>>,
    /// Those of the key, if it has any.
    pub(crate) restrictions: Option<Arc<Restrictions>>,
    /// Whether the key has `read: "bound"`.
    pub(crate) reads_bound: bool,
    /// Whether the key sees and owns only the jobs of its tenants.
    pub(crate) reads_tenants: bool,
    /// Set if the sender used a session cookie.
    pub(crate) session: Option<Session>,
    /// Set for an anonymous sender in a cluster that requires keys, who must see no secrets.
    pub(crate) is_guest: bool,
}

impl Principal {
    /// Names the sender's key in a command.
    pub(crate) fn key_attribute(&self) -> Option<Attribute> {
        Some(Attribute::Key(Arc::clone(&self.key.as_ref()?.id)))
    }

    pub(crate) const ANONYMOUS: Self = Self {
        key: None,
        restrictions: None,
        reads_bound: false,
        reads_tenants: false,
        session: None,
        is_guest: false,
    };

    pub(crate) fn of(key: Arc<ApiKey>) -> Self {
        Self {
            key: Some(key),
            restrictions: None,
            reads_bound: false,
            reads_tenants: false,
            session: None,
            is_guest: false,
        }
    }

    /// A key of the state, with its rights.
    pub(crate) fn of_stored(state: &ClusterState, key: Arc<ApiKey>) -> Self {
        Self {
            restrictions: state.restrictions(&key).cloned(),
            reads_bound: state.reads_bound(&key),
            reads_tenants: state.reads_tenants(&key),
            ..Self::of(key)
        }
    }

    /// The sender that the guard attached.
    pub(crate) fn of_request(extensions: &Extensions) -> Result<Self, ApiError> {
        extensions.get().cloned().ok_or_else(ApiError::missing_key)
    }

    pub(crate) fn bootstrap() -> Self {
        Self::of(Arc::clone(&BOOTSTRAP_KEY))
    }

    pub(crate) fn role(&self) -> Role {
        self.key.as_ref().map_or(Role::Admin, |key| key.role)
    }

    pub(crate) fn is_admin(&self) -> bool {
        self.role() == Role::Admin
    }

    /// Whether the sender may edit definitions.
    pub(crate) fn may_edit(&self) -> bool {
        self.is_admin() && !self.is_guest
    }

    /// Only a sender that may edit a definition makes what it declares belong to code (S227).
    pub(crate) fn ownership_of_declarations(&self) -> Ownership {
        if self.may_edit() {
            Ownership::Extend
        } else {
            Ownership::Keep
        }
    }

    /// The key, if bindings and ownership apply to it.
    pub(crate) fn restricted_key(&self) -> Option<&ApiKey> {
        self.key.as_deref().filter(|_| !self.is_admin())
    }

    pub(crate) fn restrictions(&self) -> &Restrictions {
        static NONE: Restrictions = Restrictions::NONE;
        self.restrictions.as_deref().unwrap_or(&NONE)
    }

    pub(crate) fn may_name_tenant(&self, tenant: &str) -> bool {
        self.restrictions().allows_tenant(tenant)
    }

    /// Limits a bulk action to the jobs that the sender owns.
    pub(crate) fn select_own(&self, filter: &mut JobSelector) {
        filter.owner = self.restricted_key().map(|key| Box::from(&*key.owner));
        filter.tenants_of = self.restrictions.clone().filter(|_| self.reads_tenants);
    }

    /// The key, unless it reads everything.
    pub(crate) fn own_reader(&self) -> Option<&ApiKey> {
        self.key
            .as_deref()
            .filter(|_| self.restrictions().reads_own || self.reads_bound)
    }

    /// The key, if it can be revoked.
    pub(crate) fn replicated_key(&self) -> Option<&ApiKey> {
        self.key.as_deref().filter(|key| &*key.id != BOOTSTRAP)
    }

    /// Whether a revocation or a logout can end the sender's access.
    pub(crate) fn is_revocable(&self) -> bool {
        self.replicated_key().is_some() || self.session.is_some()
    }

    pub(crate) fn expires_at(&self) -> Option<Instant> {
        let of_key = self.key.as_ref().and_then(|key| key.expires_at);
        let of_session = self.session.map(|it| it.ends_at);
        of_key.into_iter().chain(of_session).min()
    }

    /// Checks that the sender may take from a bucket, or make a pool or bucket back off.
    pub(crate) fn authorize_scope(&self, scope: &str) -> Result<(), ApiError> {
        self.restricted_key().map_or(Ok(()), |key| {
            let checked = key.authorize_scope(scope);
            checked.map_err(|fault| ApiError::forbidden_field(key, fault))
        })
    }

    /// Hides a start action's query and header values from everyone but admins.
    pub(crate) fn redact(&self, mut event: EventDefinition) -> EventDefinition {
        let is_hidden = !self.is_admin() || self.is_guest;
        if let Some(action) = event.on_start.as_mut().filter(|_| is_hidden) {
            if let Some((base, _)) = action.url.split_once('?') {
                action.url = format!("{base}?{REDACTED}");
            }
            for value in action.headers.values_mut() {
                *value = REDACTED.to_owned();
            }
        }
        event
    }

    /// Adds the key's id and tag to a request that is being forwarded. The secret stays here.
    pub(crate) fn write(&self, headers: &mut HeaderMap) {
        if let Some(key) = &self.key {
            let value = HeaderValue::try_from(format!("{} {}", key.id, tag(key)));
            // Ids are valid in headers. An empty value would be rejected.
            headers.insert(FORWARDED_KEY, value.unwrap_or(HeaderValue::from_static("")));
        }
        if let Some(it) = self.session {
            session::write(it, headers);
        }
    }
}

/// Tells a key from a revoked one that had the same id.
pub(crate) fn tag(key: &ApiKey) -> u64 {
    key.hash
        .first_chunk()
        .copied()
        .map_or(0, u64::from_le_bytes)
}

impl<S: Sync> FromRequestParts<S> for Principal {
    type Rejection = ApiError;

    async fn from_request_parts(parts: &mut Parts, _: &S) -> Result<Self, ApiError> {
        Self::of_request(&parts.extensions)
    }
}

impl ApiError {
    pub(crate) fn denied(denial: Denial, detail: impl Into<String>) -> Self {
        let mut error = Self::from(ProblemDetails::new(ErrorCode::InvalidRequest, detail));
        error.denial = Some(denial);
        error
    }

    pub(crate) fn missing_key() -> Self {
        let detail = "this request needs an API key in `Authorization: Bearer KEY`";
        Self::denied(Denial::Unauthenticated, detail)
    }

    /// A binding or another owner rules out the value of a field.
    pub(crate) fn forbidden_field(key: &ApiKey, fault: InvalidField) -> Self {
        let detail = format!(
            "not allowed for API key \"{}\": got {}, expected {}",
            key.id, fault.given, fault.allowed
        );
        let mut error = Self::denied(Denial::Forbidden, detail);
        error.problem.field = Some(fault.field);
        error
    }
}
