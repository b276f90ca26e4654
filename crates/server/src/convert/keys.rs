//! Converts API keys.

use fermata_api::auth::{self, KeyRequest, KeyView};
use fermata_api::problem::ProblemDetails;
use fermata_pool::access::{ApiKey, KeyHash, Role, StoredKey};
use fermata_pool::time::Instant;

use super::from_api::invalid;
use super::to_api::time;

pub(crate) fn from_request(body: KeyRequest, hash: KeyHash) -> Result<ApiKey, ProblemDetails> {
    let key = ApiKey {
        owner: body.owner.as_deref().unwrap_or(&body.id).into(),
        id: body.id.into(),
        hash,
        role: match body.role {
            auth::Role::Admin => Role::Admin,
            auth::Role::Worker => Role::Worker,
            auth::Role::Submitter => Role::Submitter,
            _ => Role::Viewer,
        },
        limits: body.limits,
        events: body.events.into_iter().map(Box::from).collect(),
        capacity_keys: body.capacity_keys.into_iter().map(Box::from).collect(),
        server: body.server.map(Box::from),
        expires_at: body.expires_at.map(|at| Instant::from_ms(at.unix_ms())),
    };
    key.check().map_err(invalid)?;
    Ok(key)
}

pub(crate) fn view(stored: &StoredKey, now: Instant) -> KeyView {
    let key = &stored.key;
    let mut view = KeyView::new(&key.id, role(key.role), time(stored.created_at));
    view.owner = key.owner.to_string();
    view.limits = key.may_set_limits();
    view.events = names(&key.events);
    view.capacity_keys = names(&key.capacity_keys);
    view.server = key.server.as_deref().map(str::to_owned);
    view.expires_at = key.expires_at.map(time);
    view.expired = key.is_expired(now);
    view
}

pub(crate) fn role(role: Role) -> auth::Role {
    match role {
        Role::Viewer => auth::Role::Viewer,
        Role::Submitter => auth::Role::Submitter,
        Role::Worker => auth::Role::Worker,
        Role::Admin => auth::Role::Admin,
    }
}

pub(crate) fn names(names: &[Box<str>]) -> Vec<String> {
    names.iter().map(ToString::to_string).collect()
}
